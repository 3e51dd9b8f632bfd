// The metrics of the measured load (docs/reference/metrics.md).
#pragma once

#include <prometheus/metric_family.h>

#include <vector>

#include "clusterd/model/api/load_report.h"

namespace clusterd::metrics {

void add_load_families(std::vector<prometheus::MetricFamily>& page, const LoadReport& load);

}  // namespace clusterd::metrics
