// Encodes the devices and the health checks that a VM declares, for `explain vm`.
#pragma once

#include <string>

#include "clusterd/model/api/report.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

// Returns the JSON of `report` with the additional key "declaration", which is null if `config` has
// no such VM. Every user may read it: it has no XML, and no paths, commands or bodies of probes.
[[nodiscard]] std::string explanation_json(const ExplainReport& report,
                                           const Configuration& config);

}  // namespace clusterd
