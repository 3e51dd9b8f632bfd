// Encodes the part of the status about disaster recovery, as docs/reference/api.md describes it.
#pragma once

#include <nlohmann/json_fwd.hpp>

#include "clusterd/model/api/site_report.h"

namespace clusterd {

[[nodiscard]] nlohmann::ordered_json site_test_json(const FinishedSiteTest& test);

}  // namespace clusterd
