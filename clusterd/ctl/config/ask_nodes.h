// Puts the questions of a plan to the nodes (R44).
#pragma once

#include "clusterd/config/node_facts.h"
#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Sends nothing if there is no question. A failed request becomes InquiryReport::not_asked.
[[nodiscard]] config::NodeFacts ask_nodes(const Options& options, const Questions& questions);

}  // namespace clusterd::ctl
