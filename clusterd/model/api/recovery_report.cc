#include "clusterd/model/api/recovery_report.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "clusterd/model/config/abbreviated_list.h"
#include "clusterd/notices/recovery.h"

namespace clusterd {

RecoveryState recovery_state(const FailoverRecord& record, const VmRecovery& vm, ClusterTime now) {
  const RecoveryState state = vm.guest.state_at(now);
  const bool is_down = state == RecoveryState::unrecorded && !vm.active && !record.done;
  return is_down ? RecoveryState::down : state;
}

std::vector<NamedRecovery> recoveries_of(const FailoverRecord& record, ClusterTime now) {
  std::vector<NamedRecovery> vms;
  vms.reserve(record.vms.size());
  for (const auto& [id, vm] : record.vms) {
    NamedRecovery named{record.names.contains(id) ? record.names.at(id) : id.str(),
                        recovery_state(record, vm, now)};
    if (vm.guest.healthy) named.healthy_after = *vm.guest.healthy - record.ring;
    vms.push_back(std::move(named));
  }
  return vms;
}

Notice describe_recovery(const NamedRecovery& vm) {
  switch (vm.state) {
    case RecoveryState::down:
      return notice::recovery_down(vm.vm);
    case RecoveryState::not_healthy:
      return notice::recovery_not_healthy(vm.vm);
    case RecoveryState::booting:
      return notice::recovery_booting(vm.vm);
    case RecoveryState::lost_again:
      return notice::recovery_lost_again(vm.vm);
    case RecoveryState::stopped:
      return notice::recovery_stopped(vm.vm);
    case RecoveryState::unrecorded:
      return notice::recovery_unrecorded(vm.vm);
    case RecoveryState::unchecked:
      return notice::recovery_unchecked(vm.vm);
    case RecoveryState::healthy:
      break;
  }
  return notice::recovery_healthy(vm.vm, vm.healthy_after);
}

Notice summarize_recoveries(std::vector<NamedRecovery> vms) {
  const auto listed = vms.begin() + std::min<std::ptrdiff_t>(std::ssize(vms), kMaxListedItems);
  std::partial_sort(vms.begin(), listed, vms.end(), [](const auto& a, const auto& b) {
    return std::tie(a.state, b.healthy_after, a.vm) < std::tie(b.state, a.healthy_after, b.vm);
  });
  const auto count = [&](RecoveryState state) {
    return std::ranges::count(vms, state, &NamedRecovery::state);
  };
  // A count of zero would suggest a failure although nothing is known.
  std::optional<Notice> recovered;
  if (count(RecoveryState::unrecorded) == 0 && count(RecoveryState::unchecked) < std::ssize(vms)) {
    recovered = notice::recovery_count(count(RecoveryState::healthy), vms.size());
  }
  std::vector<Notice> lines(vms.size());  // those that are not listed are only counted
  std::transform(vms.begin(), listed, lines.begin(), describe_recovery);
  return notice::recovery_summary(recovered, abbreviated_list(std::move(lines)));
}

}  // namespace clusterd
