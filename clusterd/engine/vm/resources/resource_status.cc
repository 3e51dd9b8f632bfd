#include "clusterd/engine/vm/resources/resource_status.h"

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/resources/holders.h"
#include "clusterd/notices/resources.h"

namespace clusterd {

void report_resources(const ClusterState& state, StatusReport& report) {
  for (const auto& [name, declaration] : state.config.resources) {
    ResourceReport resource{name, declaration.agent, declaration.exclusive};
    std::vector<std::string> active;
    for (const auto& [id, known] : state.nodes) {
      const HeldResource* held = held_resource(state, id, name);
      if (held == nullptr) continue;
      ResourceReport::Holder holder{node_name(state, id), held->state};
      if (held->state == ResourceState::active && member_of(state, id) == nullptr) {
        holder.state = ResourceState::probing;  // the last report may be outdated
      } else if (held->state == ResourceState::failed) {
        holder.problem = notice::resource_failed(name, holder.node, held->problem);
      } else if (held->state == ResourceState::stop_failed) {
        holder.problem = notice::resource_stop_failed(name, holder.node, held->problem);
      }
      if (held->state == ResourceState::active || held->state == ResourceState::stop_failed) {
        active.push_back(holder.node);
      }
      if (holder.problem) report.alarms.push_back(*holder.problem);
      resource.holders.push_back(std::move(holder));
    }
    resource.duplicate = declaration.exclusive && active.size() > 1;
    if (resource.duplicate) {
      report.alarms.insert(report.alarms.begin(), notice::resource_duplicate(name, active));
    }
    report.resources.push_back(std::move(resource));
  }
}

}  // namespace clusterd
