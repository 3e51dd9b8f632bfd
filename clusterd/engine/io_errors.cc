#include "clusterd/engine/io_errors.h"

#include <algorithm>

#include "clusterd/base/text.h"
#include "clusterd/engine/queries.h"

namespace clusterd {
namespace {

// A guest that has run for so long reaches its disk: it has read its kernel and written its logs.
constexpr Duration kProof{15000};

std::set<std::string> required(const ClusterState& state, const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return {};
  const auto* said = clusterd::said(state.config, *declaration, &VmPolicy::requires_);
  return said == nullptr ? std::set<std::string>{} : *said;
}

bool may_share(const std::set<std::string>& one, const std::set<std::string>& other) {
  return one.empty() || other.empty() ||
         std::any_of(one.begin(), one.end(),
                     [&](const std::string& name) { return other.contains(name); });
}

// Between its stop and its start on another host.
bool relocates(const VmState& vm) {
  if (vm.failures.starts.since) return false;  // its start fails, possibly for hours
  if (vm.operation) {
    return vm.operation->cause == Cause::io_error || vm.operation->cause == Cause::relocation;
  }
  return vm.holders.empty() && should_run(vm) && vm.next_cause == Cause::relocation &&
         !vm.failures.given_up;
}

void look_at(DiskBrakes::Others& others, const ClusterState& state, const VmState& vm,
             NodeId besides, ClusterTime now) {
  if (relocates(vm)) others.tried = true;
  const auto host = active_on(vm);
  if (!host || host->node == besides || synced_member(state, host->node) == nullptr) return;
  const Sighting& sighting = vm.holders.at(*host);
  if (sighting.state == DomainState::paused_io_error) {
    others.failing.insert(host->node);
  } else if (sighting.state == DomainState::running && sighting.at + kProof <= now) {
    others.well.insert(host->node);
  } else if (sighting.state == DomainState::running) {
    others.tried = true;
    others.proof = std::min(others.proof.value_or(sighting.at + kProof), sighting.at + kProof);
  }
}

// It has left hosts for its failures as often as it may, and they are not forgiven yet.
bool moved_enough(const VmState& vm, const RestartPolicy& restart, ClusterTime now) {
  const FailureRecord& failures = vm.failures;
  const bool forgiven = std::all_of(failures.recent.begin(), failures.recent.end(),
                                    [&](ClusterTime at) { return now - at > restart.window; }) &&
                        std::all_of(failures.avoid_until.begin(), failures.avoid_until.end(),
                                    [&](const auto& avoid) { return avoid.second <= now; });
  return (forgiven ? 0 : failures.relocations) >= restart.relocations;
}

std::string names_of(const ClusterState& state, const FlatSet<NodeId>& nodes) {
  std::string names;
  for (const NodeId node : nodes) add_to_list(names, node_name(state, node));
  return names;
}

}  // namespace

OnIoError on_io_error(const ClusterState& state, const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return OnIoError::alert;
  const OnIoError* const said = clusterd::said(state.config, *declaration, &VmPolicy::on_io_error);
  return said == nullptr ? kDefaultOnIoError : *said;
}

const DiskBrakes::Others& DiskBrakes::look_around(const VmId& vm, NodeId besides) {
  const std::set<std::string> needs = required(state_, state_.vms.at(vm));
  const auto [place, first] = others_.try_emplace({needs, besides});
  Others& others = place->second;
  if (!first) return others;
  for (const auto& [id, other] : state_.vms) {
    if (may_share(needs, required(state_, other))) look_at(others, state_, other, besides, now_);
  }
  for (const NodeId node : others.failing) others.well.erase(node);
  return others;
}

const FlatSet<NodeId>& DiskBrakes::failing(const VmId& vm, NodeId besides) {
  return look_around(vm, besides).failing;
}

DiskBrake DiskBrakes::of(const VmId& vm, const Host& host) {
  DiskBrake brake;
  const VmState& known = state_.vms.at(vm);
  if (on_io_error(state_, known) != OnIoError::relocate) {
    brake.reason = "it waits for its disk";
    return brake;
  }
  const Duration patience = state_.config.cluster.timers.io_error_timeout;
  const ClusterTime due = known.holders.at(host).at + patience;
  if (now_ < due) {
    brake.next = due;
    brake.reason = "if its disk is not back " + std::to_string(patience.count() / 1000) +
                   " s after that, it starts on another host";
    return brake;
  }
  if (moved_enough(known, resolved(state_, known)->restart, now_)) {
    brake.reason = "it has changed its host as often as restart.relocations allows: it waits";
    return brake;
  }
  const Others& others = look_around(vm, host.node);
  if (!others.failing.empty() && others.failing.size() >= others.well.size()) {
    brake.reason = "guests on " + names_of(state_, others.failing) +
                   " have lost their disks, too: it is the storage, not the host, and it waits";
  } else if (others.well.empty() && others.tried) {
    brake.next = others.proof;
    brake.reason = "another guest shows first whether other hosts reach the storage";
  } else {
    brake.alone = others.well.empty();
  }
  return brake;
}

std::string DiskBrakes::outlook(const VmId& vm, const Host& host) {
  switch (on_io_error(state_, state_.vms.at(vm))) {
    case OnIoError::wait:
      return "it goes on when its disk is back";
    case OnIoError::alert:
      return "nobody touches it (on_io_error: alert)";
    case OnIoError::relocate:
      break;
  }
  return of(vm, host).reason;
}

}  // namespace clusterd
