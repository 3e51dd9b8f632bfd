// The views of the list of nodes and of the page of one node.
#pragma once

#include <string>

#include "clusterd/model/api/report.h"
#include "clusterd/web/format.h"

namespace clusterd::web {

[[nodiscard]] Tone node_tone(const StatusReport& status, const NodeReport& node);
// Returns a label such as "online" or "daemon down, spare".
[[nodiscard]] std::string node_label(const NodeReport& node);

}  // namespace clusterd::web
