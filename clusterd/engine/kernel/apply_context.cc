#include "clusterd/engine/kernel/apply_context.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/kernel/calendar.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/notices/core.h"

namespace clusterd {

std::optional<NodeBoot> sending_member(const ApplyContext& entry) {
  const Member* member = member_of(entry.state, entry.sender);
  if (member == nullptr || member->incarnation != entry.message.incarnation) return std::nullopt;
  return NodeBoot{entry.sender, member->boot};
}

std::variant<NodeBoot, Notice> reporting_host(const ApplyContext& entry, VmId id) {
  const auto host = sending_member(entry);
  if (!host) return notice::sender_not_member();
  if (is_dead(entry.state, *host)) return notice::sender_confirmed_dead();
  if (!entry.state.vms.contains(id)) return notice::unknown_vm(id.str());
  return *host;
}

HistoryEvent& record(ClusterState& state, EventKind kind, std::optional<NodeId> node,
                     std::optional<VmId> vm, Notice what) {
  const std::uint64_t sequence = state.next_event++;
  state.history.keep_newest(kHistoryLimit - 1);
  HistoryEvent& event = state.history[sequence];
  event.sequence = sequence;
  event.at = state.time;
  event.wall = differing_date(state, state.time);
  event.kind = kind;
  event.node = node;
  event.vm = vm;
  event.notice = std::move(what);
  return event;
}

void demand_durable(ClusterState& state) {
  state.durable_floor = state.position.index;
}

Duration backoff(Duration first, Duration limit, std::uint32_t attempts) {
  Duration delay = first;
  for (std::uint32_t i = 1; i < attempts && delay < limit; ++i) delay *= 2;
  return std::min(delay, limit);
}

void release_holder(ClusterState& state, VmId id, const NodeBoot& holder) {
  const auto found = state.vms.find(id);
  if (found == state.vms.end()) return;
  VmState& vm = found->second;
  vm.holders.erase(holder);
  if (vm.holders.empty()) vm.restraints.forced_off = false;
  vm.eligible_since = state.time;
  vm.stops_failed = 0;
  vm.next_stop = ClusterTime{};
  const bool stopped = vm.holders.empty() && !vm.hold && desired(vm) == DesiredState::stopped;
  if (stopped) vm.migration.requested.reset();
  // A VM that was declared smaller while it ran has counted with its old size until now.
  if (const VmDeclaration* declaration = stopped ? vm_declaration(state, vm) : nullptr) {
    vm.size = size_of(state.config, *declaration, effective_domain(vm, *declaration).size);
  }
  erase_unused_tombstone(state, id);
}

bool is_unused_tombstone(const VmState& vm) {
  return vm.tombstone && vm.holders.empty() && !vm.stale_target && !vm.hold && !secondary_of(vm);
}

void erase_unused_tombstone(ClusterState& state, VmId id) {
  const VmState& vm = state.vms.at(id);
  if (is_unused_tombstone(vm) && !vm.disks.restore) state.vms.erase(id);
}

}  // namespace clusterd
