// Builds the metrics of backups, restore tests and repositories.
#pragma once

#include <prometheus/metric_family.h>

#include <vector>

#include "clusterd/model/api/backup_report.h"

namespace clusterd::metrics {

// Appends the families to `page`. Some of them may be empty.
void add_backup_families(std::vector<prometheus::MetricFamily>& page, const BackupReport& report);

}  // namespace clusterd::metrics
