#include "clusterd/adapters/metrics/mirror_families.h"

#include <algorithm>
#include <utility>

#include "clusterd/adapters/metrics/families.h"

namespace clusterd::metrics {

void add_mirror_families(std::vector<prometheus::MetricFamily>& page,
                         const std::vector<MirrorReport>& mirrors) {
  const auto type = prometheus::MetricType::Gauge;
  auto states = family("clusterd_mirror_state", "Condition of the mirror; always 1.", type);
  auto copies = family("clusterd_mirror_usable_copies",
                       "Number of copies from which the VM could start now.", type);
  auto remaining = family("clusterd_mirror_resync_remaining_bytes",
                          "Data that the running resynchronization has yet to copy.", type);
  for (const MirrorReport& mirror : mirrors) {
    const LabelList labels = {{"mirror", mirror.name}, {"vm", mirror.vm}};
    add_gauge(states,
              {{"mirror", mirror.name}, {"vm", mirror.vm}, {"state", yaml_value(mirror.state)}}, 1);
    const auto usable = std::ranges::count_if(mirror.copies, &MirrorCopyReport::usable);
    add_gauge(copies, labels, static_cast<double>(usable));
    if (!mirror.resync) continue;
    add_gauge(remaining, labels, static_cast<double>(mirror.resync->total - mirror.resync->done));
  }
  for (auto* each : {&states, &copies, &remaining}) page.push_back(std::move(*each));
}

}  // namespace clusterd::metrics
