#include "clusterd/engine/vm/mirrors/mirrors.h"

#include <algorithm>
#include <set>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/mirrors.h"

namespace clusterd {
namespace {

MirrorEnd mirror_end(const ClusterState& state, const std::string& name, NodeId id) {
  if (const Mirror& mirror = state.mirrors.at(name); mirror.is_leaving(id)) return *mirror.leaving;
  const MirrorDeclaration& declared = state.config.mirrors.at(name);
  MirrorEnd end{id, node_name(state, id)};
  end.address = mirror_address(state.config, declared, end.node);
  const NodeDeclaration* node = node_declaration(state, id);
  if (const auto copy = declared.existing.find(end.node); copy != declared.existing.end()) {
    end.device = copy->second.device;
    end.metadata = copy->second.metadata;
  } else if (node != nullptr && node->mirroring) {
    end.volume_group = node->mirroring->volume_group;
  }
  return end;
}

// Returns the problems of a copy's volume that the node does not repair by itself.
std::optional<Notice> volume_problem(const ClusterState& state, const std::string& name, NodeId id,
                                     const MirrorFacts& facts) {
  const Mirror& mirror = state.mirrors.at(name);
  const MirrorCopy& copy = mirror.copies.at(id);
  const MirrorSetup setup = mirror_setup(state, name, id);
  const std::string& node = setup.local.node;
  const bool adopted = !setup.local.device.empty();
  const bool replaceable = copy.state == CopyState::stale || mirror.phase == MirrorPhase::creating;
  switch (facts.volume) {
    case MirrorVolume::unknown:
      break;
    case MirrorVolume::absent: {
      const bool may_be_new = mirror.phase == MirrorPhase::undecided &&
                              fresh_facts(state, mirror, setup.peer.id) == nullptr;
      if (!adopted && (replaceable || may_be_new)) break;
      return notice::mirror_volume_missing(name, node);
    }
    case MirrorVolume::no_metadata:
      if (replaceable && (!adopted || copy.expendable)) break;
      return notice::mirror_metadata_missing(name, node);
    case MirrorVolume::present:
      if (is_exchanged(mirror, id, facts)) return notice::mirror_volume_exchanged(name, node);
      if (facts.disk == MirrorDisk::diskless && facts.primary) {
        return notice::mirror_disk_failed(name, node);
      }
      if (!adopted || facts.capacity >= setup.size) break;
      return notice::mirror_volume_too_small(name, node, Bytes{facts.capacity}, Bytes{setup.size});
  }
  return std::nullopt;
}

// M10: returns whether the node's copy is the one to replace, of two with different sector sizes.
// If both have data, the one with the larger sectors may have lost writes. Both have been observed.
bool needs_other_disk(const Mirror& mirror, NodeId node) {
  const MirrorCopy& own = mirror.copies.at(node);
  const MirrorCopy& other = mirror.copies.at(peer_of(mirror, node));
  const bool is_own_current = own.state == CopyState::current;
  if (is_own_current != (other.state == CopyState::current)) return !is_own_current;
  return own.observed->facts.sector_size > other.observed->facts.sector_size;
}

// Returns the mirrors of the VM's current or last run, also as read-only disks and backing files.
std::set<std::string> opened_mirrors(const ClusterState& state, const VmState& vm) {
  std::set<std::string> names;
  if (state.config.mirrors.empty()) return names;
  const auto add = [&](const std::string& source) {
    if (const std::string* name = mirror_at(state.config, source)) names.insert(*name);
  };
  std::ranges::for_each(vm.definition.disks, add);
  for (const auto& [key, device] : vm.definition.running) {
    add(device.source);
    for (const auto& [detail, value] : device.details) add(value);
  }
  return names;
}

// Returns the mirrors that an earlier run has found below the overlays whose backing files the
// domain XML omits. libvirt will find them in the headers again.
std::set<std::string> probed_mirrors(const ClusterState& state, const Devices& devices) {
  std::set<std::string> names;
  for (const auto& [key, device] : devices) {
    if (!has_probed_backing(device)) continue;
    const Digest overlay = digest_of(device.writes);
    for (const auto& [name, mirror] : state.mirrors) {
      if (mirror.overlay == overlay && state.config.mirrors.contains(name)) names.insert(name);
    }
  }
  return names;
}

// M8: returns why a guest must not begin to use a usable copy that may have been rolled back.
std::optional<Notice> rollback_blocker(const ClusterState& state, const std::string& name,
                                       NodeId node) {
  const Mirror& mirror = state.mirrors.at(name);
  if (!is_doubted(mirror, node) || is_in_use_on(state, mirror, node)) return std::nullopt;
  if (mirror.mismatch != 0) return notice::mirror_copy_suspect(name, node_name(state, node));
  return notice::mirror_copy_unverified(name, node_name(state, node));
}

}  // namespace

const Mirror* find_mirror(const ClusterState& state, const std::string& name) {
  const auto found = state.mirrors.find(name);
  return found == state.mirrors.end() || !state.config.mirrors.contains(name) ? nullptr
                                                                              : &found->second;
}

NodeId peer_of(const Mirror& mirror, NodeId node) {
  const NodeId first = mirror.copies.begin()->first;
  return first == node ? mirror.copies.rbegin()->first : first;
}

bool is_current(const Mirror& mirror, NodeId node) {
  const auto copy = mirror.copies.find(node);
  return copy != mirror.copies.end() && copy->second.state == CopyState::current;
}

const CopyObservation* last_observation(const ClusterState& state, const Mirror& mirror,
                                        NodeId node) {
  const auto found = mirror.copies.find(node);
  const auto host = state.nodes.find(node);
  if (found == mirror.copies.end() || host == state.nodes.end()) return nullptr;
  const MirrorCopy& copy = found->second;
  const bool alive = copy.boot == host->second.boot && !host->second.dead.contains(copy.boot);
  return alive && copy.observed ? &*copy.observed : nullptr;
}

const MirrorFacts* fresh_facts(const ClusterState& state, const Mirror& mirror, NodeId node) {
  const CopyObservation* seen = last_observation(state, mirror, node);
  const Member* member = synced_member(state, node);
  if (seen == nullptr || member == nullptr || seen->revision != mirror.revision) return nullptr;
  return member->incarnation == mirror.copies.at(node).reporter ? &seen->facts : nullptr;
}

bool is_exchanged(const Mirror& mirror, NodeId node, const MirrorFacts& facts) {
  // A mirror that is being created has no data yet, and its first volume may be created again.
  if (mirror.phase == MirrorPhase::creating) return false;
  const std::optional<VolumeId>& recorded = mirror.copies.at(node).volume_id;
  return recorded && facts.volume_id && facts.volume_id != recorded;
}

bool has_skipped_rebuild(const Mirror& mirror, NodeId node, const MirrorFacts& facts) {
  return mirror.copies.at(node).needs_rebuild && facts.link == MirrorLink::connected &&
         facts.out_of_sync != 0;
}

const VmState* vm_of(const ClusterState& state, const Mirror& mirror) {
  const auto found = mirror.vm ? state.vms.find(*mirror.vm) : state.vms.end();
  return found == state.vms.end() ? nullptr : &found->second;
}

bool is_in_use_on(const ClusterState& state, const Mirror& mirror, NodeId node) {
  const VmState* vm = vm_of(state, mirror);
  return vm != nullptr &&
         std::ranges::any_of(vm->holders, [&](const auto& one) { return one.first.node == node; });
}

const PlanState* receiving_plan(const ClusterState& state, const Mirror& mirror) {
  if (!mirror.vm) return nullptr;
  for (const auto& [name, plan] : state.sites.plans) {
    const auto member = plan.vms.find(*mirror.vm);
    if (member != plan.vms.end() && member->second.disks != DiskRole::live) return &plan;
  }
  return nullptr;
}

bool receives_replica_on(const ClusterState& state, const Mirror& mirror, NodeId node) {
  const PlanState* plan = receiving_plan(state, mirror);
  return plan != nullptr && plan->receiving_node && plan->receiving_node->node == node;
}

bool has_job_on(const ClusterState& state, const Mirror& mirror, NodeId node) {
  return std::ranges::any_of(state.backups.jobs, [&](const auto& job) {
    const auto& run = job.second.run;
    return mirror.vm && job.second.task.vm == mirror.vm && run && run->executor.node == node;
  });
}

MirrorSetup mirror_setup(const ClusterState& state, const std::string& name, NodeId node) {
  const MirrorDeclaration& declared = state.config.mirrors.at(name);
  const Mirror& mirror = state.mirrors.at(name);
  const NodeId peer = peer_of(mirror, node);
  MirrorSetup setup{declared.minor, declared.port, declared.size.value_or(0),
                    mirror_end(state, name, node), mirror_end(state, name, peer)};
  // DRBD refuses a copy that is smaller than the device, which may exceed the declared size. A
  // larger copy would have a part that no resynchronization overwrites, so a copy grows only when
  // it is current.
  const auto& seen = mirror.copies.at(peer).observed;
  if (seen && seen->facts.size != 0 && !is_current(mirror, node)) {
    setup.size = std::max(is_current(mirror, peer) ? 0 : setup.size, seen->facts.size);
  }
  const auto& own = mirror.copies.at(node).observed;
  if (seen && own && own->facts.size != 0 && own->facts.size < seen->facts.size) {
    setup.peer_size = seen->facts.size;
  }
  return setup;
}

bool is_usable(const ClusterState& state, const Mirror& mirror, NodeId node) {
  const CopyObservation* seen = last_observation(state, mirror, node);
  return is_current(mirror, node) && seen != nullptr &&
         seen->facts.disk == MirrorDisk::up_to_date && !seen->facts.hung;
}

bool is_given_up(const ClusterState& state, const Mirror& mirror, NodeId node) {
  return mirror.is_leaving(node) && is_usable(state, mirror, peer_of(mirror, node));
}

bool is_empty_successor(const ClusterState& state, const Mirror& mirror, NodeId node) {
  const MirrorCopy& copy = mirror.copies.at(node);
  const bool has_data = copy.observed && copy.observed->facts.disk > MirrorDisk::inconsistent;
  return mirror.phase == MirrorPhase::alone && copy.needs_rebuild && !has_data &&
         !is_usable(state, mirror, peer_of(mirror, node));
}

bool is_redundant(const ClusterState& state, const Mirror& mirror) {
  return std::ranges::all_of(mirror.copies, [&](const auto& copy) {
    return is_usable(state, mirror, copy.first) && copy.second.observed->facts.is_connected();
  });
}

bool awaits_verification(const ClusterState& state, const Mirror& mirror, NodeId node) {
  return is_usable(state, mirror, node) && is_usable(state, mirror, peer_of(mirror, node)) &&
         mirror.copies.at(node).is_unproven && mirror.mismatch == 0 &&
         (mirror.verification || mirror.verify_by);
}

bool is_doubted(const Mirror& mirror, NodeId node) {
  return is_current(mirror, node) && mirror.copies.at(node).is_unproven;
}

std::uint64_t differing_bytes(const ClusterState& state, const Mirror& mirror) {
  std::uint64_t bytes = mirror.mismatch;
  if (!is_redundant(state, mirror)) return bytes;
  for (const auto& [node, copy] : mirror.copies) {
    const MirrorFacts& facts = copy.observed->facts;
    if (facts.peer_disk == MirrorDisk::up_to_date) bytes = std::max(bytes, facts.out_of_sync);
  }
  return bytes;
}

bool is_promoted(const ClusterState& state, const Mirror& mirror, NodeId node) {
  const CopyObservation* seen = last_observation(state, mirror, node);
  if (seen == nullptr) return false;
  const std::optional<OpId>& claim = mirror.copies.at(node).claim;
  return claim && seen->revision >= *claim && seen->facts.primary;
}

std::optional<Notice> unusable_copy(const ClusterState& state, const std::string& name, NodeId id) {
  const Mirror* mirror = find_mirror(state, name);
  if (mirror == nullptr) return notice::mirror_undecided(name);
  if (is_given_up(state, *mirror, id)) {
    return notice::mirror_copy_leaving(name, node_name(state, id),
                                       node_name(state, peer_of(*mirror, id)));
  }
  if (is_usable(state, *mirror, id)) return std::nullopt;
  const std::string node = node_name(state, id);
  if (!mirror->copies.contains(id)) return notice::mirror_copy_missing(name, node);
  if (mirror->phase == MirrorPhase::undecided) return notice::mirror_undecided(name);
  if (mirror->phase == MirrorPhase::creating) return notice::mirror_copy_creating(name, node);
  if (!is_current(*mirror, id)) {
    return notice::mirror_copy_stale(name, node, mirror->copies.at(id).stale_since);
  }
  const CopyObservation* seen = last_observation(state, *mirror, id);
  if (seen == nullptr) return notice::mirror_copy_unreported(name, node);
  if (seen->facts.hung) return notice::mirror_copy_hung(name, node);
  if (seen->facts.disk == MirrorDisk::consistent && mirror->phase != MirrorPhase::accepting) {
    if (mirror->mismatch != 0) return notice::mirror_copy_unchosen(name);
    // M8: the copies stay apart, and the operator must not take them for equally good.
    if (is_doubted(*mirror, id) && !is_doubted(*mirror, peer_of(*mirror, id))) {
      return notice::mirror_copy_unverified(name, node);
    }
    return notice::mirror_copy_unconfirmed(name, node, node_name(state, peer_of(*mirror, id)));
  }
  return notice::mirror_copy_not_up_to_date(name, node, yaml_value(seen->facts.disk));
}

std::optional<Notice> unusable_source(const ClusterState& state, const std::string& name,
                                      NodeId id) {
  if (auto reason = unusable_copy(state, name, id)) return reason;
  const Member* member = synced_member(state, id);
  const Incarnation reporter = state.mirrors.at(name).copies.at(id).reporter;
  if (member != nullptr && member->incarnation == reporter) return std::nullopt;
  return notice::mirror_copy_unreported(name, node_name(state, id));
}

bool has_other_sectors(const Mirror& mirror, NodeId node, const MirrorFacts& own) {
  const auto& other = mirror.copies.at(peer_of(mirror, node)).observed;
  const std::uint32_t peer_size = other ? other->facts.sector_size : 0;
  return own.sector_size != 0 && peer_size != 0 && own.sector_size != peer_size;
}

std::optional<Notice> sector_conflict(const ClusterState& state, const std::string& name,
                                      NodeId node) {
  const Mirror& mirror = state.mirrors.at(name);
  const CopyObservation* seen = last_observation(state, mirror, node);
  if (seen == nullptr || !has_other_sectors(mirror, node, seen->facts)) return std::nullopt;
  const NodeId peer = peer_of(mirror, node);
  return notice::mirror_sectors_differ(name, node_name(state, node), seen->facts.sector_size,
                                       node_name(state, peer),
                                       mirror.copies.at(peer).observed->facts.sector_size);
}

std::optional<Notice> copy_problem(const ClusterState& state, const std::string& name, NodeId id) {
  const Mirror* mirror = find_mirror(state, name);
  if (mirror == nullptr || !mirror->copies.contains(id)) return std::nullopt;
  const std::string node = node_name(state, id);
  const CopyObservation* seen = last_observation(state, *mirror, id);
  const CopyState logged = mirror->copies.at(id).state;
  if (logged == CopyState::diverged) {
    const bool primary = seen != nullptr && seen->facts.primary;
    return (primary ? notice::mirror_promoted_by_hand : notice::mirror_copy_diverged)(name, node);
  }
  if (seen == nullptr) return std::nullopt;
  const MirrorFacts& facts = seen->facts;
  if (!facts.problem.empty()) return notice::mirror_node_problem(name, node, facts.problem);
  if (const auto& failure = seen->failure) {
    if (failure->action == MirrorAction::demote) return notice::mirror_promoted_by_hand(name, node);
    if (*failure == MirrorFailure{MirrorAction::connect}) {
      return volume_problem(state, name, id, facts)
          .value_or(notice::mirror_connection_refused(name, node));
    }
    return notice::mirror_action_failed(name, node, yaml_value(failure->action), failure->detail);
  }
  const bool has_winner =
      is_usable(state, *mirror, id) || is_usable(state, *mirror, peer_of(*mirror, id));
  if (facts.split_brain && !has_winner) return notice::mirror_split_brain(name);
  if (has_other_sectors(*mirror, id, facts) && needs_other_disk(*mirror, id)) {
    return sector_conflict(state, name, id);
  }
  return logged == CopyState::discarded ? std::nullopt : volume_problem(state, name, id, facts);
}

std::set<std::string> replica_mirrors(const ClusterState& state, const VmState& vm) {
  constexpr std::uint32_t kFirstLevel = 3;
  std::set<std::string> names;
  if (state.sites.plans.empty() || state.feature_level < kFirstLevel) return names;
  const VmDeclaration* declared = vm_declaration(state, vm);
  if (declared == nullptr) return names;
  for (const auto& [plan_name, plan] : state.sites.plans) {
    const auto member = plan.vms.find(declared->domain.uuid);
    if (!plan.home || member == plan.vms.end()) continue;
    for (const std::string& source : member->second.live_disks) {
      if (const std::string* name = mirror_at(state.config, source)) names.insert(*name);
    }
  }
  return names;
}

std::vector<std::string> mirrors_of(const ClusterState& state, const VmState& vm) {
  if (state.config.mirrors.empty()) return {};
  std::set<std::string> names;
  if (const DomainFacts* domain = effective_domain(state, vm)) {
    names = mirrors_of(state.config, domain->devices);
    names.merge(probed_mirrors(state, domain->devices));
  }
  // The restore of a stopped VM holds it too, but does not open the disks of its last run.
  const bool only_restores = vm.operation && is_disk_job(vm.operation->kind) && !active_on(vm) &&
                             vm.disks.restore && !vm.disks.restore->found_guest;
  if (!vm.holders.empty() && !only_restores) names.merge(opened_mirrors(state, vm));
  names.merge(replica_mirrors(state, vm));
  return {names.begin(), names.end()};
}

std::optional<Notice> mirror_blocker(const ClusterState& state, const VmState& vm, NodeId node) {
  for (const std::string& name : mirrors_of(state, vm)) {
    if (auto reason = unusable_copy(state, name, node)) return reason;
    if (auto reason = rollback_blocker(state, name, node)) return reason;
  }
  return std::nullopt;
}

std::optional<Notice> mirror_migration_blocker(const ClusterState& state, const VmState& vm,
                                               NodeId target) {
  for (const std::string& name : mirrors_of(state, vm)) {
    if (auto reason = unusable_copy(state, name, target)) return reason;
    if (!state.mirrors.at(name).copies.at(target).observed->facts.is_connected()) {
      return notice::mirror_not_connected(name);
    }
    if (auto reason = rollback_blocker(state, name, target)) return reason;
  }
  return std::nullopt;
}

std::optional<Notice> mirror_access_blocker(const ClusterState& state, const VmState& vm,
                                            NodeId node) {
  for (const std::string& name : mirrors_of(state, vm)) {
    const Mirror* mirror = find_mirror(state, name);
    std::optional<Notice> reason = unusable_copy(state, name, node);
    if (mirror == nullptr || !is_promoted(state, *mirror, node)) {
      return reason ? *reason : notice::mirror_not_promoted(name, node_name(state, node));
    }
    const MirrorDisk peer_disk = mirror->copies.at(node).observed->facts.peer_disk;
    if (reason && peer_disk != MirrorDisk::up_to_date) return reason;
  }
  return std::nullopt;
}

bool is_primary_of_all(const ClusterState& state, const VmState& vm, NodeId node) {
  return std::ranges::all_of(opened_mirrors(state, vm), [&](const std::string& name) {
    const Mirror* mirror = find_mirror(state, name);
    return mirror == nullptr || (mirror->primary == node && mirror->copies.at(node).claim);
  });
}

bool has_held_writes(const ClusterState& state, const VmState& vm, NodeId node) {
  return std::ranges::any_of(mirrors_of(state, vm), [&](const std::string& name) {
    const Mirror* mirror = find_mirror(state, name);
    const auto* seen = mirror == nullptr ? nullptr : last_observation(state, *mirror, node);
    return seen != nullptr && seen->facts.suspended;
  });
}

}  // namespace clusterd
