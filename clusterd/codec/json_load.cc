#include "clusterd/codec/json_load.h"

#include "clusterd/codec/json_object.h"

namespace clusterd {

void describe(JsonObject& out, const LoadGraph& graph) {
  out.component("LoadHistory",
                "Each array of numbers has the average of each step, the oldest first. The last "
                "step is in progress. A value that was not measured is null.");
  std::vector<std::optional<double>> cpus;
  for (const auto& used : graph.load[LoadMetric::cpu]) {
    cpus.push_back(only_if(used.has_value(), static_cast<double>(used.value_or(0)) / 1000));
  }
  out("start", graph.start, "The beginning of the first step.");
  out("step_ms", kGraphStep);
  out("cpus_total", or_null(graph.cpus), "The processors of the host, or the vCPUs of the VM.");
  out("memory_total_bytes", or_null(graph.memory));
  out("cpus", cpus, "Busy processors. Those of a VM include the threads of QEMU.");
  out("memory_bytes", graph.load[LoadMetric::memory],
      "The memory that is not available on the host, or the resident memory of the VM.");
  out("disk_read_bytes_per_second", graph.load[LoadMetric::disk_read]);
  out("disk_written_bytes_per_second", graph.load[LoadMetric::disk_written]);
  out("network_received_bytes_per_second", graph.load[LoadMetric::received]);
  out("network_sent_bytes_per_second", graph.load[LoadMetric::sent]);
  const std::vector<std::pair<std::string, Notice>> missing(graph.missing.begin(),
                                                            graph.missing.end());
  const auto describe_node = [](JsonObject& item, const std::pair<std::string, Notice>& node) {
    item("node", node.first);
    item("reason", node.second);
  };
  out("missing", each(missing, describe_node), "The nodes whose records could not be read.");
}

std::string load_graph_json(const LoadGraph& graph) {
  return JsonObject::encode(graph);
}

}  // namespace clusterd
