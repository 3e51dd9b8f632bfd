#include "clusterd/codec/json_load.h"

#include <utility>

namespace clusterd {

nlohmann::ordered_json load_json(const LoadReport& report) {
  auto nodes = nlohmann::ordered_json::array();
  for (const LoadReport::Node& node : report.nodes) {
    nodes.push_back({{"name", node.name},
                     {"cpu", node.use.cpu / 1e6},
                     {"memory", node.use.memory / 1e6},
                     {"cpu_pressure", node.pressure.cpu / 1e6},
                     {"memory_pressure", node.pressure.memory / 1e6},
                     {"overloaded", node.overloaded}});
  }
  auto vms = nlohmann::ordered_json::array();
  for (const LoadReport::Vm& vm : report.vms) {
    vms.push_back({{"name", vm.name},
                   {"cpus", vm.use.cpu / 1e3},
                   {"memory", std::uint64_t{vm.use.memory} << 20}});
  }
  return {{"nodes", std::move(nodes)}, {"vms", std::move(vms)}};
}

}  // namespace clusterd
