// Encodes the backup part of the status, as docs/reference/api.md describes it.
#pragma once

#include <nlohmann/json_fwd.hpp>

#include "clusterd/model/api/backup_report.h"

namespace clusterd {

[[nodiscard]] nlohmann::ordered_json backups_json(const BackupReport& report);

}  // namespace clusterd
