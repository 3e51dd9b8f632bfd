#include "clusterd/adapters/metrics/load_families.h"

#include <utility>

#include "clusterd/adapters/metrics/families.h"

namespace clusterd::metrics {

void add_load_families(std::vector<prometheus::MetricFamily>& page, const LoadReport& load) {
  constexpr auto kType = prometheus::MetricType::Gauge;
  auto use = family("clusterd_node_load_ratio",
                    "Smoothed share of the node's resource that its domains use.", kType);
  auto pressure = family("clusterd_node_pressure_ratio",
                         "Smoothed share of the time in which tasks wait for a resource.", kType);
  auto overloaded =
      family("clusterd_node_overloaded", "1 if the measured load of the node is too high.", kType);
  for (const LoadReport::Node& node : load.nodes) {
    for (const auto& [each, shares] : {std::pair(&use, node.use), {&pressure, node.pressure}}) {
      add_gauge(*each, {{"node", node.name}, {"resource", "cpu"}}, shares.cpu / 1e6);
      add_gauge(*each, {{"node", node.name}, {"resource", "memory"}}, shares.memory / 1e6);
    }
    add_gauge(overloaded, {{"node", node.name}}, node.overloaded ? 1 : 0);
  }
  for (auto* each : {&use, &pressure, &overloaded}) page.push_back(std::move(*each));
}

}  // namespace clusterd::metrics
