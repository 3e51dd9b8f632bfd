#include "clusterd/engine/vm/health/io_errors.h"

#include <algorithm>

#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/health.h"

namespace clusterd {
namespace {

// A guest that has run this long can access its disk: it has read its kernel and written its logs.
constexpr Duration kDiskTestTime{15000};

std::set<std::string> requirements_of(const ClusterState& state, const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return {};
  const auto* required = effective_value(state.config, *declaration, &VmPolicy::requires_);
  return required == nullptr ? std::set<std::string>{} : *required;
}

bool may_share(const std::set<std::string>& one, const std::set<std::string>& other) {
  return one.empty() || other.empty() ||
         std::any_of(one.begin(), one.end(),
                     [&](const std::string& name) { return other.contains(name); });
}

// Returns true from the stop of a VM until its start on another node has finished.
bool is_relocating(const VmState& vm) {
  if (vm.failures.starts.since) return false;  // its start fails, possibly for hours
  if (vm.operation) {
    return vm.operation->cause == Cause::io_error || vm.operation->cause == Cause::relocation;
  }
  return vm.holders.empty() && should_run(vm) && vm.next_cause == Cause::relocation &&
         !vm.failures.given_up;
}

void survey_guest(IoErrorBlockers::Others& others, const ClusterState& state, const VmState& vm,
                  NodeId besides, ClusterTime now) {
  if (is_relocating(vm)) others.testing = true;
  const auto host = active_on(vm);
  if (!host || host->node == besides || synced_member(state, host->node) == nullptr) return;
  const ObservedState& observed = vm.holders.at(*host);
  const ClusterTime tested_at = observed.at + kDiskTestTime;
  if (observed.state == DomainState::paused_io_error) {
    others.failing.insert(host->node);
  } else if (observed.state == DomainState::running && tested_at <= now) {
    others.working.insert(host->node);
  } else if (observed.state == DomainState::running) {
    others.testing = true;
    keep_earliest(others.tested_at, tested_at);
  }
}

// Returns true if the VM has used up restart.relocations within the restart window.
bool has_exhausted_relocations(const VmState& vm, const RestartPolicy& restart, ClusterTime now) {
  const FailureRecord& failures = vm.failures;
  const bool expired = std::all_of(failures.recent.begin(), failures.recent.end(),
                                   [&](ClusterTime at) { return now - at > restart.window; }) &&
                       std::all_of(failures.avoid_until.begin(), failures.avoid_until.end(),
                                   [&](const auto& avoid) { return avoid.second <= now; });
  return (expired ? 0 : failures.relocations) >= restart.relocations;
}

// Returns from when the heartbeats show that the VM would have its storage on another node (R38).
std::optional<ClusterTime> storage_loss_time(const ClusterState& state, const VmState& vm,
                                             NodeId node) {
  if (state.config.cluster.conditions.on_storage_loss == OnStorageLoss::alert) return std::nullopt;
  for (const StorageLoss& loss : storage_losses(state, node)) {
    if (uses_storage(state, vm, loss.storage)) return loss.due;
  }
  return std::nullopt;
}

}  // namespace

OnIoError on_io_error(const ClusterState& state, const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return OnIoError::alert;
  const OnIoError* policy = effective_value(state.config, *declaration, &VmPolicy::on_io_error);
  return policy == nullptr ? kDefaultOnIoError : *policy;
}

const IoErrorBlockers::Others& IoErrorBlockers::survey(const VmId& vm, NodeId besides) {
  const std::set<std::string> needs = requirements_of(state_, state_.vms.at(vm));
  const auto [cached, first] = others_.try_emplace({needs, besides});
  Others& others = cached->second;
  if (!first) return others;
  for (const auto& [id, other] : state_.vms) {
    if (may_share(needs, requirements_of(state_, other))) {
      survey_guest(others, state_, other, besides, now_);
    }
  }
  for (const NodeId node : others.failing) others.working.erase(node);
  return others;
}

const FlatSet<NodeId>& IoErrorBlockers::failing(const VmId& vm, NodeId besides) {
  return survey(vm, besides).failing;
}

IoErrorBlocker IoErrorBlockers::of(const VmId& vm, const NodeBoot& host) {
  const VmState& known = state_.vms.at(vm);
  IoErrorBlocker blocker = by_policy(vm, host);
  if (!blocker.reason || on_io_error(state_, known) == OnIoError::alert) return blocker;
  const auto due = storage_loss_time(state_, known, host.node);
  if (!due) return blocker;
  if (now_ >= *due) return {};
  keep_earliest(blocker.next, *due);
  return blocker;
}

IoErrorBlocker IoErrorBlockers::by_policy(const VmId& vm, const NodeBoot& host) {
  const VmState& known = state_.vms.at(vm);
  if (on_io_error(state_, known) != OnIoError::relocate) return {notice::io_error_no_relocation()};
  const Duration timeout = state_.config.cluster.timers.io_error_timeout;
  const ClusterTime due = known.holders.at(host).at + timeout;
  if (now_ < due) return {notice::io_error_timeout_pending(timeout), due};
  if (has_exhausted_relocations(known, resolved(state_, known)->restart, now_)) {
    return {notice::io_error_relocations_exhausted()};
  }
  const Others& others = survey(vm, host.node);
  if (!others.failing.empty() && others.failing.size() >= others.working.size()) {
    std::vector<std::string> names;
    for (const NodeId node : others.failing) names.push_back(node_name(state_, node));
    return {notice::io_error_storage_failed(names)};
  }
  if (others.working.empty() && others.testing) {
    return {notice::io_error_awaiting_other_guest(), others.tested_at};
  }
  return {.alone = others.working.empty()};
}

std::optional<Notice> IoErrorBlockers::outlook(const VmId& vm, const NodeBoot& host) {
  switch (on_io_error(state_, state_.vms.at(vm))) {
    case OnIoError::wait:
      if (!of(vm, host).reason) return std::nullopt;
      return notice::io_error_will_resume();
    case OnIoError::alert:
      return notice::io_error_alert_only();
    case OnIoError::relocate:
      break;
  }
  return of(vm, host).reason;
}

}  // namespace clusterd
