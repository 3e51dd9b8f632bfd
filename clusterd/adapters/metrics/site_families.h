// Builds the metrics of other sites, recovery plans and replicas.
#pragma once

#include <prometheus/metric_family.h>

#include <vector>

#include "clusterd/model/api/site_report.h"

namespace clusterd::metrics {

// Appends the families to `page`. Some of them may be empty. `replicas` is more recent than the
// replicas in `report`, and replaces them.
void add_site_families(std::vector<prometheus::MetricFamily>& page,
                       const DisasterRecoveryReport& report,
                       const std::vector<ReplicaReport>& replicas);

}  // namespace clusterd::metrics
