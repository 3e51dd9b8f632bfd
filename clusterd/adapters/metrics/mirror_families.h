// The metrics of mirrored disks (docs/reference/metrics.md).
#pragma once

#include <prometheus/metric_family.h>

#include <vector>

#include "clusterd/model/api/mirror_report.h"

namespace clusterd::metrics {

// Appends the families to `page`. They are empty without a mirror.
void add_mirror_families(std::vector<prometheus::MetricFamily>& page,
                         const std::vector<MirrorReport>& mirrors);

}  // namespace clusterd::metrics
