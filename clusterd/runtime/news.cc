#include "clusterd/runtime/news.h"

#include <utility>

#include "clusterd/codec/json_report.h"
#include "clusterd/engine/queries.h"

namespace clusterd {
namespace {

// What somebody may want to be woken for, and what tells him that it is over. Each start and stop
// of a VM is not: a host that reboots would send dozens.
bool is_news(EventKind kind) {
  switch (kind) {
    case EventKind::node_lost:
    case EventKind::node_unmanaged:
    case EventKind::node_demoted:
    case EventKind::node_dead:
    case EventKind::node_joined:
    case EventKind::fence_failed:
    case EventKind::fence_device:
    case EventKind::vm_failed:
    case EventKind::vm_duplicate:
    case EventKind::vm_held:
    case EventKind::vm_unhealthy:
    case EventKind::vm_healthy:
    case EventKind::order:
    case EventKind::alarm:
    case EventKind::failover_done:
    case EventKind::vm_not_moved:
    case EventKind::storage:
      return true;
    case EventKind::founded:
    case EventKind::activated:
    case EventKind::node_left:
    case EventKind::fence_started:
    case EventKind::power_on:
    case EventKind::vm_starting:
    case EventKind::vm_running:
    case EventKind::vm_stopping:
    case EventKind::vm_stopped:
    case EventKind::vm_guest_off:
    case EventKind::vm_unexpected:
    case EventKind::agent_answers:
    case EventKind::configuration:
    case EventKind::vm_rebooted:
    case EventKind::vm_moving:
    case EventKind::vm_moved:
    case EventKind::watchdog:
    case EventKind::vm_evidence:
      return false;
  }
  return false;
}

News::Environment environment_of(const ClusterState& state, const HistoryEvent& event) {
  const auto vm = event.vm ? state.vms.find(*event.vm) : state.vms.end();
  return {"CLUSTERD_CLUSTER=" + state.name,
          "CLUSTERD_SEQUENCE=" + std::to_string(event.sequence),
          "CLUSTERD_TIME=" + rfc3339(event.at),
          std::string("CLUSTERD_EVENT=") + name_of(event.kind),
          "CLUSTERD_NODE=" + (event.node ? node_name(state, *event.node) : ""),
          "CLUSTERD_VM=" + (vm == state.vms.end() ? "" : vm->second.name),
          "CLUSTERD_TEXT=" + event.text,
          "CLUSTERD_BY=" + event.by};
}

}  // namespace

std::vector<News::Environment> News::look(const ClusterState& state, NodeId self) {
  const std::uint64_t first = std::exchange(next_event_, state.next_event);
  const LogIndex before = std::exchange(seen_, state.position.index);
  std::vector<Environment> told;
  // A state that was taken over brings events that others have told.
  if (state.position.index != before.next() || coordinator(state) != self) return told;
  for (auto event = state.history.lower_bound(first); event != state.history.end(); ++event) {
    if (is_news(event->second.kind)) told.push_back(environment_of(state, event->second));
  }
  return told;
}

}  // namespace clusterd
