// Encodes planned migrations and violated rules, as docs/reference/api.md describes them.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <vector>

#include "clusterd/model/api/migration_report.h"

namespace clusterd {

[[nodiscard]] nlohmann::ordered_json migrations_json(const std::vector<MigrationReport>& planned);

[[nodiscard]] nlohmann::ordered_json violations_json(const std::vector<ViolationReport>& found);

}  // namespace clusterd
