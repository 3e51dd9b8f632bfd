#include "clusterd/engine/vm/mirrors/apply_mirrors.h"
#include "clusterd/engine/vm/conditions/conditions.h"

#include <algorithm>
#include <concepts>
#include <map>
#include <tuple>
#include <vector>

#include "clusterd/engine/kernel/final_points.h"
#include "clusterd/engine/kernel/node_names.h"
#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"
#include "clusterd/engine/vm/mirrors/task_records.h"
#include "clusterd/engine/vm/mirrors/transitions.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/mirrors.h"

namespace clusterd {
namespace {

// ---- Declarations ----

// M7: until the remaining copy is unconnected, its disk can fail and leave the newest writes only
// on the copy that is leaving.
bool may_finish_move(const ClusterState& state, const Mirror& mirror) {
  if (!mirror.leaving || mirror.phase != MirrorPhase::alone || view_blocker(state)) return false;
  const NodeId kept = peer_of(mirror, mirror.leaving->id);
  const MirrorFacts* facts = fresh_facts(state, mirror, kept);
  return mirror.primary == kept && facts != nullptr && facts->link == MirrorLink::standalone &&
         is_usable(state, mirror, kept) && !is_in_use_on(state, mirror, mirror.leaving->id);
}

void follow_declared_nodes(ClusterState& state, const std::string& name, NodeId first,
                           NodeId second) {
  const bool is_new = !state.mirrors.contains(name);
  Mirror& mirror = state.mirrors[name];
  if (mirror.copies.contains(first) && mirror.copies.contains(second)) return;
  if (mirror.leaving && !may_finish_move(state, mirror)) return;
  mirror.leaving.reset();
  MirrorTransitions change(state, name);
  const NodeId kept = mirror.copies.contains(first) ? first : second;
  if (!is_current(mirror, kept)) {
    mirror = Mirror{};
    mirror.copies = {{first, MirrorCopy{}}, {second, MirrorCopy{}}};
    mirror.primary = first;
    mirror.declared_at = mirror.verify_from = state.time;
    mirror.is_new = is_new;
    return change.enter(MirrorPhase::undecided);
  }
  const MirrorCopy dropped = mirror.copies.extract(peer_of(mirror, kept)).mapped();
  const NodeId added = kept == first ? second : first;
  mirror.copies.try_emplace(added);
  change.assign_roles(kept);
  change.keep_only(kept);
  // M7: an earlier volume may still be attached, and would receive only the blocks that the
  // unfinished copy lacks.
  if (dropped.needs_rebuild) change.mark(added, CopyState::diverged);
  change.require_comparison();
}

void link_mirrors_of(ClusterState& state, const VmId& id, const VmState& vm) {
  for (const auto& [key, device] : vm.definition.running) {
    for (const auto& [detail, value] : device.details) {
      const std::string* name = mirror_at(state.config, value);
      if (name == nullptr || !state.mirrors.contains(*name) || vm.holders.empty()) continue;
      state.mirrors.at(*name).overlay = digest_of(device.source);
    }
  }
  for (const std::string& name : mirrors_of(state, vm)) {
    const auto mirror = state.mirrors.find(name);
    if (mirror == state.mirrors.end()) continue;
    const VmState* other = vm_of(state, mirror->second);
    if (other == nullptr || other->holders.empty()) mirror->second.vm = id;
  }
}

// An entry about one VM may have changed its disks.
void relink_mirrors(ClusterState& state, const Body& body) {
  const VmId* id = std::visit(
      []<class T>(const T& entry) -> const VmId* {
        if constexpr (requires { requires std::same_as<decltype(T::vm), VmId>; }) return &entry.vm;
        return nullptr;
      },
      body);
  if (id == nullptr) return;
  for (auto& [name, mirror] : state.mirrors) {
    if (mirror.vm == *id) mirror.vm.reset();
  }
  const VmTable& vms = state.vms;
  if (vms.contains(*id)) link_mirrors_of(state, *id, vms.at(*id));
}

// ---- The primary role (M5) ----

// Returns the node on which the guest runs or is about to run, or on which it is being restored.
std::optional<NodeId> writing_node(const ClusterState& state, const Mirror& mirror) {
  const VmState* vm = vm_of(state, mirror);
  if (vm == nullptr || vm->holders.empty()) return std::nullopt;
  if (vm->operation && vm->operation->kind == VmOpKind::migrate)
    return vm->operation->executor.node;
  if (is_in_use_on(state, mirror, mirror.primary)) return mirror.primary;
  return vm->holders.begin()->first.node;
}

bool awaits_guest_on(const ClusterState& state, const Mirror& mirror, NodeId node) {
  const VmState* vm = vm_of(state, mirror);
  return vm != nullptr && vm->operation && vm->operation->kind == VmOpKind::migrate &&
         vm->operation->migration->target.node == node && is_in_use_on(state, mirror, node);
}

// Returns how well the node suits as the primary of a mirror that no guest uses; higher is better.
// `siblings` are the mirrors of its VM, which a backup must be able to open on one node.
auto idle_rank(const ClusterState& state, const Mirror& mirror, NodeId node,
               const std::vector<const Mirror*>& siblings) {
  const auto serves = [&](const Mirror* one) {
    if (!is_usable(state, *one, node) || is_given_up(state, *one, node)) return false;
    if (synced_member(state, node) != nullptr) return true;
    // A restart of the primary's daemon does not move the role.
    const CopyObservation* peer = last_observation(state, *one, peer_of(*one, node));
    return node == one->primary && peer != nullptr && peer->facts.is_connected() &&
           !(one->vm && state.nodes.at(node).loss);
  };
  const bool able = serves(&mirror);
  // A mirror without a VM may have a user that the cluster does not know, and cannot move.
  const bool stays = able && !(mirror.vm && state.nodes.at(node).maintenance);
  // A backup also needs the VM's other disks, which may be local to one node.
  const VmState* vm = vm_of(state, mirror);
  const bool has_other_disks = vm == nullptr || !vm->readiness.unready.contains(node);
  // R36: only the primary reads for a backup. That is no reason to read a copy that may differ.
  const bool is_evacuated = able && mirror.vm && differing_bytes(state, mirror) == 0 &&
                            !mirror.needs_comparison &&
                            host_condition(state, node, ConditionPolicy::evacuate);
  // M8: a loss of the connection would make the primary's copy the only current one.
  const bool is_trusted = able && std::ranges::none_of(siblings, [&](const Mirror* one) {
                            return is_doubted(*one, node);
                          });
  return std::tuple(able, able && receives_replica_on(state, mirror, node),
                    able && node == mirror.primary && has_job_on(state, mirror, node),
                    std::ranges::all_of(siblings, serves), is_trusted, stays,
                    able && has_other_disks, able && !is_evacuated,
                    able && siblings.front()->primary == node);
}

void follow_holders(ClusterState& state, const std::string& name,
                    const std::vector<const Mirror*>& siblings) {
  const Mirror& mirror = state.mirrors.at(name);
  if (mirror.phase == MirrorPhase::undecided) return;
  NodeId primary = mirror.primary;
  const NodeId peer = peer_of(mirror, primary);
  // The role never moves to a stale copy. A node with a permit therefore keeps it.
  if (is_current(mirror, peer)) {
    const std::optional<NodeId> writer = writing_node(state, mirror);
    // M5: the mirrors of a migrating VM must not continue alone on different nodes.
    const auto can_follow = [&](const Mirror* one) {
      return one->primary == peer || is_current(*one, peer);
    };
    const bool moves =
        writer ? writer == peer && std::ranges::all_of(siblings, can_follow)
               : !is_current(mirror, primary) || idle_rank(state, mirror, peer, siblings) >
                                                     idle_rank(state, mirror, primary, siblings);
    if (moves) primary = peer;
  }
  const NodeId second = peer_of(mirror, primary);
  MirrorTransitions(state, name)
      .assign_roles(primary, is_current(mirror, second) && awaits_guest_on(state, mirror, second));
}

// ---- A disk that hangs (M9) ----

void follow_hangs(ClusterState& state) {
  if (state.feature_level < 4) return;
  for (auto& [name, mirror] : state.mirrors) {
    for (auto& [node, copy] : mirror.copies) {
      const CopyObservation* seen = last_observation(state, mirror, node);
      const bool hangs = seen != nullptr && seen->facts.hung;
      if (hangs == copy.hangs) continue;
      copy.hangs = hangs;
      copy.hang_changed_at = state.time;
    }
  }
}

// ---- Commands ----

std::optional<Notice> use_blocker(const ClusterState& state, const std::string& name, NodeId node) {
  const Mirror& mirror = state.mirrors.at(name);
  if (!is_in_use_on(state, mirror, node)) return std::nullopt;
  return notice::mirror_copy_in_use(name, node_name(state, node), vm_of(state, mirror)->name);
}

// Returns whether the node has a current copy that is usable, or that it is about to attach.
bool offers_current_copy(const ClusterState& state, const Mirror& mirror, NodeId node) {
  const CopyObservation* seen = last_observation(state, mirror, node);
  if (seen == nullptr || !is_current(mirror, node)) return false;
  const MirrorFacts& facts = seen->facts;
  if (is_exchanged(mirror, node, facts)) return false;
  const bool detached = facts.disk == MirrorDisk::diskless || facts.disk == MirrorDisk::unknown;
  return is_usable(state, mirror, node) || (detached && facts.volume == MirrorVolume::present &&
                                            facts.problem.empty() && !seen->failure);
}

// Deltas must not continue from data that an accepted copy may lack. Returns why the replica on
// the mirror cannot begin again instead.
std::optional<Notice> restart_replica_on(ClusterState& state, const std::string& name) {
  const Mirror& mirror = state.mirrors.at(name);
  if (receiving_plan(state, mirror) == nullptr) return std::nullopt;
  const std::string& plan_name = *plan_of(state, *mirror.vm);
  PlanState& plan = state.sites.plans.at(plan_name);
  PlanMember& member = plan.vms.at(*mirror.vm);
  if (member.disks == DiskRole::diverged) return std::nullopt;
  // The last view of a site that has been lost still lists the VM.
  if (plan.is_owner() || !site_reachable(state, plan.site) ||
      !is_live_at(peer_view(state, plan_name), *mirror.vm)) {
    return notice::mirror_accept_replica(name, plan.site);
  }
  restart_replica(state, plan, member);
  return std::nullopt;
}

// M8: the operator rules out a rollback of a usable copy. The verification stays due.
void vouch_for_copy(ApplyContext& entry, const std::string& name, NodeId id) {
  ClusterState& state = entry.state;
  Mirror& mirror = state.mirrors.at(name);
  mirror.copies.at(id).is_unproven = false;
  if (vm_of(state, mirror) != nullptr) forget_changes(state, *mirror.vm);
  entry.note =
      notice::mirror_copy_accepted(name, node_name(state, id), std::optional<ClusterTime>());
  demand_durable(state);
}

std::optional<Notice> accept_copy(ApplyContext& entry, const std::string& name, NodeId id) {
  ClusterState& state = entry.state;
  const Mirror& mirror = state.mirrors.at(name);
  const NodeId peer = peer_of(mirror, id);
  const std::string node = node_name(state, id);
  const MirrorCopy& copy = mirror.copies.at(id);
  if (is_usable(state, mirror, id)) {
    if (!copy.is_unproven || mirror.mismatch != 0)
      return notice::mirror_accept_needless(name, node);
    vouch_for_copy(entry, name, id);
    return std::nullopt;
  }
  const MirrorFacts* facts = fresh_facts(state, mirror, id);
  if (facts == nullptr) return notice::mirror_copy_unreported(name, node);
  if (facts->disk == MirrorDisk::unknown || lacks_data(facts->disk)) {
    return notice::mirror_accept_unreadable(name, node, yaml_value(facts->disk));
  }
  if (facts->hung) return notice::mirror_copy_hung(name, node);
  const auto other = state.nodes.find(peer);
  const bool gone = other == state.nodes.end() || counts_as_dead(state, other->second);
  if (!gone && fresh_facts(state, mirror, peer) == nullptr) {
    return notice::mirror_peer_unconfirmed(name, node_name(state, peer));
  }
  const bool may_be_better =
      copy.state == CopyState::diverged || mirror.mismatch != 0 || is_doubted(mirror, peer);
  if (offers_current_copy(state, mirror, peer) && !may_be_better) {
    return notice::mirror_accept_needless(name, node_name(state, peer));
  }
  if (auto used = use_blocker(state, name, peer)) return used;
  // A replica that no other site can send again keeps its points if the copy is not known to be
  // old.
  const std::optional<Notice> irreplaceable = restart_replica_on(state, name);
  if (irreplaceable && (copy.stale_since || copy.is_isolated())) return irreplaceable;
  // Incremental backups must not continue from data that this copy may lack.
  if (vm_of(state, mirror) != nullptr) forget_changes(state, *mirror.vm);
  entry.note = notice::mirror_copy_accepted(name, node, copy.stale_since);
  // A copy that was stale already has nothing that the accepted one lacks.
  const bool may_be_newer = is_current(mirror, peer) || mirror.phase == MirrorPhase::undecided;
  MirrorTransitions change(state, name);
  change.assign_roles(id);
  change.keep_only(id);
  change.enter(MirrorPhase::accepting);
  state.mirrors.at(name).copies.at(id).is_unproven = false;
  if (may_be_newer) change.mark(peer, CopyState::diverged);
  return std::nullopt;
}

std::optional<Notice> discard_copy(ApplyContext& entry, const std::string& name, NodeId id) {
  ClusterState& state = entry.state;
  const Mirror& mirror = state.mirrors.at(name);
  const NodeId peer = peer_of(mirror, id);
  const std::optional<Notice> reason = unusable_source(state, name, peer);
  if (reason) return notice::mirror_no_source(name, *reason);
  if (auto conflict = sector_conflict(state, name, id)) return conflict;
  MirrorTransitions change(state, name);
  const MirrorFacts* facts = fresh_facts(state, mirror, id);
  if (facts != nullptr && facts->volume == MirrorVolume::no_metadata && !is_current(mirror, id)) {
    change.begin_rebuild(id, true);  // a replaced disk, even below a running guest
  } else if (mirror.mismatch != 0 && !is_current(mirror, id) && is_in_use_on(state, mirror, id)) {
    // The guest runs on the other copy. This one is attached again, and receives the marked blocks.
    change.require_comparison();
    change.enter(mirror.phase);
  } else {
    if (auto used = use_blocker(state, name, id)) return used;
    change.assign_roles(peer);
    change.keep_only(peer);
    change.mark(id, CopyState::discarded);
  }
  change.forget_difference();
  entry.note = notice::mirror_copy_discarded(name, node_name(state, id));
  return std::nullopt;
}

}  // namespace

std::optional<Notice> on(ApplyContext& entry, const ReportMirror& body) {
  ClusterState& state = entry.state;
  const std::optional<NodeBoot> host = sending_member(entry);
  if (!host) return notice::sender_not_member();
  const auto mirror = state.mirrors.find(body.mirror);
  if (mirror == state.mirrors.end() || !mirror->second.copies.contains(host->node)) {
    return notice::mirror_copy_missing(body.mirror, node_name(state, host->node));
  }
  MirrorCopy& copy = mirror->second.copies.at(host->node);
  // After a reboot, the copy may have been promoted by hand, or its device may be another disk.
  if (copy.boot != host->boot) copy.expendable = false;
  const CopyObservation* before = last_observation(state, mirror->second, host->node);
  const bool was_verifying = before != nullptr && before->facts.link == MirrorLink::verifying;
  // DRBD may have been taken down while no daemon observed it, which has made the copy stale.
  const bool was_unobserved =
      copy.reporter != entry.message.incarnation && copy.state != CopyState::current;
  const bool was_detached = before == nullptr || was_unobserved || !before->facts.volume_id ||
                            before->facts.disk <= MirrorDisk::diskless;
  if (before != nullptr && body.observed.facts.out_of_sync < before->facts.out_of_sync) {
    mirror->second.advanced_at = state.time;
  }
  // The first count of a report is no evidence, because its reads may have preceded the hang.
  if (before != nullptr && before->facts.reads != 0 &&
      body.observed.facts.reads > before->facts.reads) {
    copy.read_at = state.time;
  }
  copy.boot = host->boot;
  copy.reporter = entry.message.incarnation;
  copy.observed = body.observed;
  MirrorTransitions change(state, body.mirror);
  change.follow_attached_volume(host->node, body.observed.facts, was_detached);
  change.follow_marked_blocks(host->node, body.observed.facts, was_verifying);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const MirrorCommandEntry& body) {
  ClusterState& state = entry.state;
  if (synced_member(state, entry.sender) == nullptr) return notice::sender_not_synced();
  if (auto blocker = view_blocker(state)) return blocker;
  const Mirror* mirror = find_mirror(state, body.mirror);
  if (mirror == nullptr) return notice::mirror_unknown(body.mirror);
  if (body.kind == MirrorCommandKind::verify) {
    if (auto blocker = verification_blocker(state, body.mirror)) return blocker;
    entry.task = begin_verification(state, body.mirror);
    return std::nullopt;
  }
  const std::optional<NodeId> node = node_by_name(state, body.node);
  if (!node) return unknown_node_notice(state, body.node);
  if (!mirror->copies.contains(*node)) return notice::mirror_copy_missing(body.mirror, body.node);
  const auto execute = body.kind == MirrorCommandKind::accept ? accept_copy : discard_copy;
  if (auto rejection = execute(entry, body.mirror, *node)) return rejection;
  record(state, EventKind::command, node, mirror->vm, *entry.note);
  return std::nullopt;
}

void begin_mirror_moves(ClusterState& state, const Configuration& next) {
  if (state.mirrors.empty()) return;
  const std::map<std::string, std::string> renamed = renamed_nodes(state, next.nodes);
  for (auto& [name, mirror] : state.mirrors) {
    if (!next.mirrors.contains(name) || !state.config.mirrors.contains(name)) continue;
    std::optional<MirrorEnd> leaving;
    for (const auto& [id, copy] : mirror.copies) {
      const std::string node = node_name(state, id);
      if (has_copy_on(next.mirrors.at(name), renamed.contains(node) ? renamed.at(node) : node)) {
        continue;
      }
      if (!is_empty_successor(state, mirror, id)) leaving = mirror_setup(state, name, id).local;
    }
    if (leaving == mirror.leaving) continue;
    mirror.leaving = std::move(leaving);
    MirrorTransitions(state, name).enter(mirror.phase);
  }
}

void follow_mirror_declarations(ClusterState& state) {
  const MirrorDeclarations& declared = state.config.mirrors;
  std::erase_if(state.mirrors, [&](const auto& one) { return !declared.contains(one.first); });
  for (const auto& [name, mirror] : declared) {
    if (mirror.nodes.size() != 2) continue;
    const std::optional<NodeId> first = node_by_name(state, mirror.nodes.front());
    const std::optional<NodeId> second = node_by_name(state, mirror.nodes.back());
    if (first && second && first != second) follow_declared_nodes(state, name, *first, *second);
  }
  if (state.mirrors.empty()) return;
  for (auto& [name, mirror] : state.mirrors) mirror.vm.reset();
  for (const auto& [id, vm] : state.vms) link_mirrors_of(state, id, vm);
  for (auto& [name, mirror] : state.mirrors) {
    if (!mirror.vm) mirror.overlay.reset();
  }
}

void settle_mirrors(ClusterState& state, const Body& body, bool reconfigured) {
  if (reconfigured || std::holds_alternative<InstallView>(body)) follow_mirror_declarations(state);
  if (state.mirrors.empty()) return;
  relink_mirrors(state, body);
  follow_hangs(state);
  if (!state.is_accepted()) {
    for (const auto& [name, mirror] : state.mirrors) MirrorTransitions(state, name).distrust();
  } else if (!view_blocker(state)) {
    std::map<VmId, std::vector<const Mirror*>> by_vm;
    for (const auto& [name, mirror] : state.mirrors) {
      if (mirror.vm) by_vm[*mirror.vm].push_back(&mirror);
    }
    for (const auto& [name, mirror] : state.mirrors) {
      const auto siblings = mirror.vm ? by_vm.at(*mirror.vm) : std::vector{&mirror};
      // The role decides which node may continue alone, and a stale copy loses the role.
      follow_holders(state, name, siblings);
      const OpId before = mirror.revision;
      MirrorTransitions(state, name).follow_reports();
      if (mirror.revision != before) follow_holders(state, name, siblings);
    }
  }
  const auto is_moved = [&](const auto& one) { return may_finish_move(state, one.second); };
  if (std::ranges::any_of(state.mirrors, is_moved)) follow_mirror_declarations(state);
  settle_mirror_tasks(state);
}

}  // namespace clusterd
