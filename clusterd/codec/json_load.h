// Encodes the measured load in the status (docs/reference/api.md).
#pragma once

#include <nlohmann/json.hpp>

#include "clusterd/model/api/load_report.h"

namespace clusterd {

[[nodiscard]] nlohmann::ordered_json load_json(const LoadReport& report);

}  // namespace clusterd
