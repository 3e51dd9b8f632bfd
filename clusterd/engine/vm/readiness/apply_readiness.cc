#include "clusterd/engine/vm/readiness/apply_readiness.h"

#include <algorithm>
#include <concepts>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/vm/readiness/block_storages.h"
#include "clusterd/engine/vm/readiness/former_storage.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/readiness/shared_file_systems.h"
#include "clusterd/engine/vm/readiness/uplinks.h"
#include "clusterd/engine/vm/readiness/use_records.h"
#include "clusterd/notices/readiness.h"

namespace clusterd {
namespace {

// Keeps only the findings of different storage that `keep` accepts, in the entry of one node or of
// all nodes.
template <class Keep>
void forget_conclusions(VmReadiness& known, std::optional<NodeId> only, Keep keep) {
  if (only) {
    known.ready.erase(*only);
    known.aliases.erase(*only);
    known.validating.erase(*only);
  } else {
    known.ready.clear();
    known.aliases.clear();
    known.validating.clear();
  }
  const auto filter = [&](NodeId, NeedProblems& problems) {
    std::erase_if(problems, [&](const NeedProblem& problem) {
      return problem.cause < CheckCause::different_storage || !keep(problem.need);
    });
  };
  if (!only) return known.unready.edit_each(filter);
  NeedProblems kept = known.unready.get(*only);
  filter(*only, kept);
  known.unready.erase(*only);
  if (!kept.empty()) known.unready.insert_or_assign(*only, std::move(kept));
}

// Marks the nodes that have validated only an earlier XML of the VM.
void follow_definition(VmReadiness& known, const Needs& needs) {
  const auto found = std::ranges::find_if(
      needs, [](const auto& need) { return need.second.kind == NeedKind::definition; });
  const Digest key = found == needs.end() ? Digest{} : found->first;
  const Digest before = std::exchange(known.definition, key);
  if (before != key && before != Digest{}) known.validating.merge(known.ready);
}

void follow_needs(ClusterState& state, VmState& vm) {
  const Needs needs = needs_of(state, vm);
  if (state.feature_level >= 4) follow_definition(vm.readiness, needs);
  const Digest all = needs_digest(needs);
  VmReadiness& known = vm.readiness;
  if (known.needs == all) return;
  known.needs = all;
  ++known.version;
  auto aliases = known.aliases;
  forget_conclusions(known, std::nullopt, [&](Digest need) { return needs.contains(need); });
  // The VM could otherwise start on the disk of another one before the nodes have reported again.
  aliases.edit_each([&](NodeId, DiskAliases& found) {
    std::erase_if(found, [&](const DiskAlias& alias) { return !needs.contains(alias.need); });
  });
  known.aliases = std::move(aliases);
  erase_if(known.uplinks, [&](const auto& bridge) { return !needs.contains(bridge.first); });
  erase_if(known.uses.written, [&](const auto& disk) {
    return std::ranges::none_of(
        needs, [&](const auto& need) { return digest_of(need.second.name) == disk.first; });
  });
  inherit_former_storage(state, vm, needs);
}

void follow_boots(ClusterState& state) {
  for (auto& [id, node] : state.nodes) {
    if (node.checks.boot == node.boot) continue;
    node.checks.boot = node.boot;
    for (auto& [mount, shared] : state.shared_file_systems) shared.nodes.erase(id);
    for (auto& [name, block] : state.block_storages) block.nodes.erase(id);
    for (const auto& [vm_id, vm] : state.vms) {
      const VmReadiness& known = vm.readiness;
      if (!known.ready.contains(id) && !known.unready.contains(id) && !known.aliases.contains(id)) {
        continue;
      }
      forget_conclusions(state.vms.at(vm_id).readiness, id, [](Digest) { return true; });
    }
  }
}

std::optional<VmId> vm_named_by(const Body& body) {
  return std::visit(
      []<class T>(const T& entry) -> std::optional<VmId> {
        if constexpr (requires { requires std::same_as<decltype(T::vm), VmId>; }) {
          return entry.vm;
        } else {
          return std::nullopt;
        }
      },
      body);
}

bool has_timeout(const NeedProblems& problems) {
  return std::ranges::count(problems, CheckCause::timeout, &NeedProblem::cause) != 0;
}

// Only the node that runs the VM, or else the node on which it last ran, may describe its storage.
bool may_keep_storage(const VmState& vm, const NodeBoot& host) {
  if (vm.holders.empty()) return vm.readiness.storage.recorder.node == host.node;
  return vm.holders.size() == 1 && active_on(vm) == host;
}

void replace_reference(ClusterState& state, const VmId& id, NodeId sender,
                       const StorageReference& next) {
  VmState& vm = state.vms.at(id);
  VmReadiness& known = vm.readiness;
  CheckCause change = CheckCause::none;
  // Later updates are not shared, or two recorders could overwrite each other without end.
  bool is_first = known.accepted || known.storage.recorder != next.recorder;
  for (const auto& [disk, identity] : next.disks) {
    const auto before = known.storage.disks.find(disk);
    is_first = is_first || before == known.storage.disks.end();
    if (before == known.storage.disks.end() || before->second.place == identity.place) continue;
    change = std::max(change, compare_storage(before->second, identity));
  }
  if (change != CheckCause::none) known.ready.clear();
  if (change == CheckCause::different_storage) {
    record(state, EventKind::alarm, sender, id,
           notice::vm_runs_on_different_storage(vm.name, node_name(state, sender)));
  }
  const bool leaves_directory = std::ranges::any_of(known.storage.disks, [&](const auto& old) {
    const auto now = next.disks.find(old.first);
    return now == next.disks.end() || now->second.directory != old.second.directory;
  });
  known.storage = next;
  known.accepted = false;
  ++known.version;
  if (is_first) share_storage(state, id);
  if (leaves_directory) prune_shared_file_systems(state);
}

// Returns whether a start is expected to fail or to hang. Storage that is merely unproven is not
// such a problem: after the death of its recorder, no node can prove it.
bool prevents_start(const NeedProblem& problem) {
  return problem.cause >= CheckCause::timeout;
}

// Returns whether a synced member has checked the VM's needs, and has found no such problem.
bool has_usable_node(const ClusterState& state, const VmState& vm) {
  return std::ranges::any_of(state.view.members(), [&](const auto& member) {
    if (member.second.phase != MemberPhase::synced || is_check_pending(vm, member.first))
      return false;
    return std::ranges::none_of(vm.readiness.unready.get(member.first), prevents_start);
  });
}

// The problem may have been the cause of a failed start on the node, or may still make the open
// start fail (start_retry.h).
void end_start_backoff(VmState& vm, NodeId node) {
  StartFailures& starts = vm.failures.starts;
  const auto& open = vm.operation;
  if (open && open->kind == VmOpKind::start && open->executor.node == node) starts.repaired = true;
  if (!starts.since) return;
  // The failure is forgotten, because it would also rank the node after all that have none.
  erase_if(starts.nodes, [&](const auto& entry) {
    return entry.first == node && class_of(entry.second.error) == StartErrorClass::node;
  });
}

// Reacts if `next`, which is about to replace the node's conclusion, lacks one of its problems.
void follow_repair(const ClusterState& state, VmState& vm, NodeId node, const NeedProblems& next) {
  const auto has_ended = [&](const NeedProblem& old) {
    return prevents_start(old) && std::ranges::none_of(next, [&](const NeedProblem& problem) {
             return problem.need == old.need && prevents_start(problem);
           });
  };
  if (std::ranges::none_of(vm.readiness.unready.get(node), has_ended)) return;
  end_start_backoff(vm, node);
  // No node could start the VM until now, so the waits for `start_after` and for its previous node
  // begin only now.
  if (should_run(vm) && !active_on(vm) && !has_usable_node(state, vm))
    vm.eligible_since = state.time;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ReportReadiness& body) {
  ClusterState& state = entry.state;
  const Member* member = synced_member(state, entry.sender);
  if (member == nullptr) return notice::sender_not_synced();
  if (member->incarnation != entry.message.incarnation) return notice::sender_not_member();
  state.nodes.at(entry.sender).checks.completed = body.completed;
  state.nodes.at(entry.sender).checks.revalidating = state.feature_level >= 4 && body.revalidating;
  for (const auto& [id, report] : body.vms) {
    const auto vm = state.vms.find(id);
    if (vm == state.vms.end() || vm->second.readiness.version != report.version) continue;
    if (report.storage) {
      if (!may_keep_storage(vm->second, {entry.sender, member->boot})) continue;
      replace_reference(state, id, entry.sender, *report.storage);
    }
    follow_repair(state, vm->second, entry.sender, report.problems);
    VmReadiness& known = vm->second.readiness;
    if (report.uses && keeps_records(vm->second, {entry.sender, member->boot})) {
      known.uses = *report.uses;
      ++known.version;
    }
    if (has_timeout(known.unready.get(entry.sender)) && !has_timeout(report.problems)) {
      state.nodes.at(entry.sender).storage_recovered_at = state.time;
    }
    // After a power loss of all hosts, a check that hangs could not repeat this finding.
    if (!report.problems.empty() && report.problems[0].cause >= CheckCause::different_storage) {
      demand_durable(state);
    }
    if (report.problems.empty()) {
      known.unready.erase(entry.sender);
      known.ready.insert(entry.sender);
    } else {
      known.ready.erase(entry.sender);
      known.unready.insert_or_assign(entry.sender, report.problems);
    }
    record_uplinks(known, entry.sender, report.uplinks);
    known.validating.erase(entry.sender);
    if (report.validating) known.validating.insert(entry.sender);
    known.aliases.erase(entry.sender);
    if (!report.aliases.empty()) known.aliases.insert_or_assign(entry.sender, report.aliases);
    add_shared_file_systems(state, vm->second, entry.sender);
  }
  add_block_storages(state, body, entry.sender);
  return std::nullopt;
}

void adopt_storage(ClusterState& state, const VmId& id, NodeId node) {
  VmState& vm = state.vms.at(id);
  // The other nodes are barred until they have compared their storage with the new reference.
  NeedProblems barred;
  for (const auto& [key, need] : needs_of(state, vm)) {
    if (needs_same_storage(need) && barred.size() < kMaxNeedProblems) {
      barred.push_back({key, CheckCause::different_storage});
    }
  }
  VmReadiness& known = vm.readiness;
  known = {known.needs, known.version + 1, {{node, BootId{}}, {}}, !barred.empty(), {},
           {},          known.aliases,     known.uplinks,          known.definition};
  accept_use_records(state, vm);
  for (const auto& [other, unused] : state.nodes) {
    if (other != node && known.accepted) known.unready.insert_or_assign(other, barred);
  }
  prune_shared_file_systems(state);
}

std::optional<Notice> accept_storage(ClusterState& state, const VmId& id,
                                     std::optional<NodeId> node) {
  VmState& vm = state.vms.at(id);
  if (!node || !state.nodes.contains(*node)) return notice::accept_storage_needs_node(vm.name);
  for (const auto& [host, observed] : vm.holders) {
    if (host.node == *node) continue;
    return notice::accept_storage_vm_active(vm.name, node_name(state, host.node));
  }
  adopt_storage(state, id, *node);
  record(state, EventKind::command, node, id,
         notice::command_accept_storage(vm.name, node_name(state, *node)));
  demand_durable(state);
  return std::nullopt;
}

void follow_configuration(ClusterState& state, const Configuration& before) {
  prune_shared_file_systems(state);
  const bool has_new_room = prune_block_storages(state);
  Configuration same_vms = state.config;
  same_vms.version = before.version;
  same_vms.vms = before.vms;
  same_vms.domain_xml = before.domain_xml;
  if (same_vms != before) {
    for (auto& [id, vm] : state.vms.edit_all()) follow_needs(state, vm);
    find_block_storages(state);
    return;
  }
  const auto follow = [&](const std::string&, const VmDeclaration* old, const VmDeclaration* now) {
    if (old != nullptr && (now == nullptr || now->domain.uuid != old->domain.uuid)) {
      const auto vm = state.vms.find(old->domain.uuid);
      if (vm != state.vms.end()) follow_needs(state, vm->second);
    }
    if (now != nullptr) follow_needs(state, state.vms.at(now->domain.uuid));
  };
  for_each_difference(before.vms, state.config.vms, follow);
  if (has_new_room) find_block_storages(state);
}

void expire_readiness(ClusterState& state, const Body& body) {
  replace_unusable_credentials(state, body);
  if (may_admit_members(body)) {
    follow_boots(state);
    // The nodes do not report their disks again when this view raises the feature level.
    if (std::holds_alternative<InstallView>(body) && state.block_storages.empty()) {
      find_block_storages(state);
    }
  } else if (std::holds_alternative<ReportStorage>(body) ||
             std::holds_alternative<ReportReadiness>(body)) {
    move_unusable_heartbeats(state);
  } else if (const auto* change = std::get_if<ChangeConfiguration>(&body)) {
    // Their recorded devices are discarded, even if their declarations stay the same.
    for (const std::string& name : change->force_vms) {
      if (const auto id = vm_by_name(state, name)) follow_needs(state, state.vms.at(*id));
    }
  } else if (const auto id = vm_named_by(body)) {
    if (const auto vm = state.vms.find(*id); vm != state.vms.end()) follow_needs(state, vm->second);
  }
}

}  // namespace clusterd
