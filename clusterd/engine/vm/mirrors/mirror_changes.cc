#include "clusterd/engine/vm/mirrors/mirror_changes.h"

#include <algorithm>
#include <map>
#include <utility>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/node_names.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/vm/canary_mirror.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/mirror_config.h"
#include "clusterd/notices/mirrors.h"

namespace clusterd {
namespace {

// Returns the devices or else the volume group of the node's copy.
std::vector<std::string> copy_location(const Configuration& config, const std::string& mirror,
                                       const std::string& node) {
  const auto& existing = config.mirrors.at(mirror).existing;
  if (existing.contains(node)) return {existing.at(node).device, existing.at(node).metadata};
  const auto declared = config.nodes.find(node);
  if (declared == config.nodes.end() || !declared->second.mirroring) return {};
  return {declared->second.mirroring->volume_group};
}

std::vector<std::string> copy_location(const MirrorEnd& end) {
  if (!end.device.empty()) return {end.device, end.metadata};
  return {end.volume_group};
}

bool is_migrating(const VmState* vm) {
  return vm != nullptr && vm->operation && is_migration(vm->operation->kind);
}

class MirrorChangeChecker {
 public:
  MirrorChangeChecker(const ClusterState& state, const Configuration& next)
      : state_(state), next_(next), renamed_(renamed_nodes(state, next.nodes)) {}

  std::vector<Finding> run() && {
    for (const auto& [name, before] : state_.config.mirrors) {
      if (next_.mirrors.contains(name)) {
        check_changed(name, before, next_.mirrors.at(name));
      } else if (!is_canary_mirror(name)) {
        warn(name, notice::config_mirror_volumes_kept(name, before.nodes));
      }
    }
    for (const auto& [name, vm] : next_.vms) check_declared_vm(name, vm);
    for (const auto& [id, vm] : state_.vms) check_known_vm(id, vm);
    check_migrating_vms();
    return std::move(findings_);
  }

 private:
  void error(const std::string& key, Notice problem) {
    const Finding finding{"mirrors." + key, std::move(problem)};
    if (std::ranges::count(findings_, finding) == 0) findings_.push_back(finding);
  }
  void warn(const std::string& key, Notice consequence) {
    findings_.push_back({"mirrors." + key, std::move(consequence), Severity::warning});
  }

  [[nodiscard]] std::string next_name(const std::string& node) const {
    return renamed_.contains(node) ? renamed_.at(node) : node;
  }

  void check_changed(const std::string& name, const MirrorDeclaration& before,
                     const MirrorDeclaration& after) {
    if (after.minor != before.minor) {
      error(name + ".minor", notice::config_mirror_minor_fixed(name, before.minor));
    }
    const std::uint64_t size = reported_mirror_size(state_, name);
    if (after.size && after.size < before.size && *after.size < size) {
      warn(name + ".size", notice::config_mirror_never_shrinks(name, Bytes{size}));
    }
    const Mirror* mirror = find_mirror(state_, name);
    if (mirror == nullptr || after.nodes.size() != 2) return;
    std::vector<NodeId> dropped;
    for (const auto& [id, copy] : mirror->copies) {
      const std::string node = node_name(state_, id);
      if (!has_copy_on(after, next_name(node))) {
        dropped.push_back(id);
      } else if (is_in_use(*mirror, id, before.existing.contains(node)) &&
                 copy_location(mirror_setup(state_, name, id).local) !=
                     copy_location(next_, name, next_name(node))) {
        error(name, notice::config_mirror_volume_fixed(name, node));
      }
    }
    if (dropped.empty()) check_link(name, *mirror);
    const bool has_begun = mirror->leaving && after.nodes == before.nodes;
    if (dropped.size() == 1 && !has_begun) check_move(name, *mirror, dropped.front());
    if (dropped.size() == 2) {
      error(name + ".nodes", notice::config_mirror_both_moved(name, before.nodes));
    }
  }

  // A wrong device must be correctable during an adoption, and a failed one must be replaceable.
  [[nodiscard]] bool is_in_use(const Mirror& mirror, NodeId node, bool adopted) const {
    if (adopted && mirror.phase == MirrorPhase::undecided) return false;
    const CopyObservation* observed = last_observation(state_, mirror, node);
    return is_current(mirror, node) ||
           (observed != nullptr && observed->facts.disk != MirrorDisk::diskless);
  }

  void check_link(const std::string& name, const Mirror& mirror) {
    const MirrorDeclaration& before = state_.config.mirrors.at(name);
    const MirrorDeclaration& after = next_.mirrors.at(name);
    const auto keeps_address = [&](const std::string& node) {
      return mirror_address(state_.config, before, node) ==
             mirror_address(next_, after, next_name(node));
    };
    if (before.port == after.port && std::ranges::all_of(before.nodes, keeps_address)) return;
    // The target's copy would become stale while the connection is down (M5).
    if (const VmState* vm = vm_of(state_, mirror); is_migrating(vm)) {
      return error(name, notice::operation_in_progress(vm->name));
    }
    for (const auto& [node, copy] : mirror.copies) {
      const CopyObservation* seen = last_observation(state_, mirror, node);
      const bool reads_from_peer = seen != nullptr && seen->facts.is_connected() &&
                                   seen->facts.disk != MirrorDisk::up_to_date;
      if (!reads_from_peer || !is_in_use_on(state_, mirror, node)) continue;
      return error(name, notice::config_mirror_link_needed(vm_of(state_, mirror)->name, name));
    }
    warn(name, notice::config_mirror_reconnects(name));
  }

  void check_move(const std::string& name, const Mirror& mirror, NodeId dropped) {
    const std::string key = name + ".nodes";
    const std::string from = node_name(state_, dropped);
    const NodeId kept = peer_of(mirror, dropped);
    const auto reason = unusable_source(state_, name, kept);
    if (reason && !is_empty_successor(state_, mirror, dropped)) {
      return error(key, notice::config_mirror_move_unsafe(from, *reason));
    }
    if (mirror.mismatch != 0) return error(key, notice::config_mirror_move_differing(name, from));
    // M8: a verification against its own successor would prove nothing.
    if (!reason && is_doubted(mirror, kept) && !is_in_use_on(state_, mirror, kept)) {
      const Notice doubt = notice::mirror_copy_unverified(name, node_name(state_, kept));
      return error(key, notice::config_mirror_move_unsafe(from, doubt));
    }
    // The dropped copy would stay connected, and have the only data if the other disk then failed.
    if (auto blocker = view_blocker(state_)) return error(key, std::move(*blocker));
    // DRBD would hold the I/O of a program that has the device open there.
    if (mirror.primary == dropped && synced_member(state_, dropped) != nullptr &&
        (has_job_on(state_, mirror, dropped) || receives_replica_on(state_, mirror, dropped))) {
      return error(key, notice::config_mirror_copy_open(name, from));
    }
    // The overlays of a block device may exist only on the node that has created them.
    const VmState* vm = vm_of(state_, mirror);
    if (vm != nullptr && vm->disks.restore && vm->disks.restore->overlay_node == dropped) {
      return error(key, notice::config_mirror_has_overlays(vm->name, from));
    }
    const auto& nodes = next_.mirrors.at(name).nodes;
    const std::string& to = nodes[nodes[0] == next_name(node_name(state_, kept)) ? 1 : 0];
    // An outdated file must not move the copy back to the host that it was rescued from.
    const auto target = node_by_name(state_, to);
    if (!target ||
        (synced_member(state_, dropped) != nullptr && synced_member(state_, *target) == nullptr)) {
      return error(key, notice::config_mirror_target_absent(from, to));
    }
    warn(key, notice::config_mirror_moves(name, from, to));
  }

  void check_declared_vm(const std::string& name, const VmDeclaration& vm) {
    for (const std::string& mirror : mirrors_of(state_.config, vm.domain.devices)) {
      if (!next_.mirrors.contains(mirror))
        error(mirror, notice::config_mirror_in_use(mirror, name));
    }
    const auto stored = state_.config.vms.find(name);
    const bool is_known =
        stored != state_.config.vms.end() && stored->second.domain.uuid == vm.domain.uuid;
    for (const std::string& mirror : mirrors_of(next_, vm.domain.devices)) {
      if (is_known && mirrors_of(state_.config, stored->second.domain.devices).contains(mirror)) {
        continue;
      }
      new_users_[mirror] = vm.domain.uuid;
      const auto known = state_.vms.find(vm.domain.uuid);
      if (known == state_.vms.end()) continue;
      check_holders(known->second, mirror);
      check_gained(known->second, mirror);
    }
    check_overlays(name, vm.domain);
  }

  // libvirt would find the mirror in the overlay's header, but the role would not follow the VM.
  void check_overlays(const std::string& name, const DomainFacts& declared) {
    const auto known = state_.vms.find(declared.uuid);
    const auto* used =
        known == state_.vms.end() ? nullptr : effective_domain(state_, known->second);
    if (used == nullptr) return;
    for (const auto& [key, device] : used->devices) {
      for (const std::string& source : device.reads) {
        const std::string* mirror = mirror_at(state_.config, source);
        if (mirror == nullptr || device.writes.empty() ||
            mirrors_of(next_, declared.devices).contains(*mirror)) {
          continue;
        }
        for (const auto& [next_key, next] : declared.devices) {
          if (next.writes != device.writes || !has_probed_backing(next)) continue;
          error(*mirror, notice::config_mirror_backing_omitted(name, next.writes, source));
        }
      }
    }
  }

  // A guest keeps a disk that is no longer declared, and may have one that was attached by virsh.
  void check_known_vm(const VmId& id, const VmState& vm) {
    const bool has_other_disks = vm.definition.effective || !replica_mirrors(state_, vm).empty();
    const bool keeps_disks =
        !vm.holders.empty() || vm.hold || (has_other_disks && next_.vms.contains(vm.name));
    if (!keeps_disks) return;
    for (const std::string& mirror : mirrors_of(state_, vm)) {
      const bool is_taken = new_users_.contains(mirror) && new_users_.at(mirror) != id;
      if (is_taken || !next_.mirrors.contains(mirror)) {
        error(mirror, notice::config_mirror_in_use(mirror, vm.name));
      } else if (next_.mirrors.at(mirror).nodes != state_.config.mirrors.at(mirror).nodes) {
        check_holders(vm, mirror);
      }
    }
  }

  // A new mirror may adopt a device that a guest has open, but that its declaration does not list.
  void check_migrating_vms() {
    if (next_.mirrors == state_.config.mirrors) return;
    ClusterState declared;
    declared.config = next_;
    for (const auto& [id, vm] : state_.vms.in(VmSet::busy)) {
      for (const std::string& mirror : mirrors_of(declared, vm)) check_gained(vm, mirror);
    }
  }

  // The target of a migration has admitted the guest with the mirrors that it had then (M5).
  void check_gained(const VmState& vm, const std::string& mirror) {
    if (is_migrating(&vm) && std::ranges::count(mirrors_of(state_, vm), mirror) == 0) {
      error(mirror, notice::operation_in_progress(vm.name));
    }
  }

  void check_holders(const VmState& vm, const std::string& mirror) {
    for (const auto& [host, observed] : vm.holders) {
      const std::string node = node_name(state_, host.node);
      if (has_copy_on(next_.mirrors.at(mirror), next_name(node))) continue;
      error(mirror + ".nodes", notice::config_mirror_holder_needs_copy(vm.name, node, mirror));
    }
  }

  const ClusterState& state_;
  const Configuration& next_;
  const std::map<std::string, std::string> renamed_;
  std::map<std::string, VmId> new_users_;  // by the mirror that the change gives to the VM
  std::vector<Finding> findings_;
};

}  // namespace

std::vector<Finding> check_mirror_changes(const ClusterState& state, const Configuration& next) {
  if (state.config.mirrors.empty() && next.mirrors.empty()) return {};
  return MirrorChangeChecker(state, next).run();
}

std::uint64_t reported_mirror_size(const ClusterState& state, const std::string& name) {
  const Mirror* mirror = find_mirror(state, name);
  if (mirror == nullptr) return 0;
  std::uint64_t size = 0;
  for (const auto& [node, copy] : mirror->copies) {
    if (copy.observed) size = std::max(size, copy.observed->facts.size);
  }
  return size;
}

}  // namespace clusterd
