#include "clusterd/engine/cluster/heartbeats/storage_status.h"

#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/cluster/heartbeats/missing_heartbeats.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/config/abbreviated_list.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/storage.h"

namespace clusterd {

std::vector<NodeReport::Storage> report_storages(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  std::vector<NodeReport::Storage> report;
  for (const auto& [name, path] : heartbeat_storages(state, id)) {
    NodeReport::Storage& storage = report.emplace_back();
    storage.name = name;
    const auto found = node.storages.find(name);
    if (found == node.storages.end()) continue;
    const StorageStatus& status = found->second;
    storage.lost = status.lost;
    if (!status.problem.empty()) storage.problem = notice::external_message(status.problem);
    for (const NodeId other : status.unseen)
      storage.missing_heartbeats.push_back(node_name(state, other));
  }
  return report;
}

void report_storage_alarms(const ClusterState& state, StatusReport& report) {
  if (auto vms = vms_without_heartbeat(state); !vms.empty()) {
    report.alarms.push_back(notice::alarm_no_heartbeat(abbreviated_list(std::move(vms))));
  }
  for (const NodeReport& node : report.nodes) {
    if (synced_member(state, node.id) == nullptr) continue;
    for (const NodeReport::Storage& storage : node.storages) {
      if (!storage.problem) continue;
      report.alarms.push_back(
          storage.lost ? notice::storage_lost(node.name, storage.name, *storage.problem)
                       : notice::heartbeat_write_failed(node.name, storage.name, *storage.problem));
    }
  }
}

}  // namespace clusterd
