#include "tests/sim/mirror_workload.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/mirrors/mirrors.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/mirrors.h"
#include "tests/sim/describe.h"
#include "tests/sim/mirrors.h"

namespace clusterd::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::minutes;
using std::chrono::seconds;

void allow_every_node(Declarations& all, const std::string& name) {
  for (auto& [other, vm] : all.vms.edit_all()) vm.policy.placement->anti_affinity.erase(name);
  for (auto& [host, node] : all.nodes) node.exclusive = false;
  VmDeclaration& vm = all.vms[name];
  PlacementRules& rules = *vm.policy.placement;
  rules.anti_affinity.clear();
  rules.allow.clear();
  rules.avoid.clear();
  vm.domain.machine.clear();
  vm.domain.cpu = {};
  if (vm.policy.requires_) vm.policy.requires_->erase("dmz");
  if (vm.policy.resources) std::erase(*vm.policy.resources, "shared-volume");
}

bool may_migrate_by_itself(const SimCluster& cluster) {
  const Declarations all = cluster.declarations();
  return cluster.options().balance ||
         all.vms.at(name_of(vm_id(1))).policy.failback == Failback::automatic;
}

// Returns whether an operator could accept the copy without losing a write.
bool is_sound(const SimDrbd& drbd, const DrbdEnd& end) {
  return end.volume && end.volume->metadata && end.metadata().disk > MirrorDisk::inconsistent &&
         drbd.is_complete(*end.volume);
}

// Returns whether the primary has missed the end of a resynchronization, after which its peer has
// begun a generation that has no acknowledged write. DRBD then finds that peer newer (M6).
bool is_overtaken(const SimDrbd& drbd, const DrbdEnd& end, const DrbdEnd& peer) {
  if (!end.primary || !end.has_disk() || !peer.has_disk()) return false;
  const DrbdUuids& own = end.metadata().uuids;
  return own.bitmap != 0 && own.current == peer.metadata().uuids.bitmap && is_sound(drbd, end);
}

std::vector<std::string> mirrors_of_plan(const ClusterState& state, const PlanState& plan) {
  std::vector<std::string> names;
  for (const auto& [name, mirror] : state.mirrors) {
    if (mirror.vm && plan.vms.contains(*mirror.vm)) names.push_back(name);
  }
  return names;
}

bool has_common_node(const ClusterState& state, const std::vector<std::string>& names) {
  std::map<std::string, std::size_t> copies;
  for (const std::string& name : names) {
    for (const std::string& node : state.config.mirrors.at(name).nodes) {
      if (++copies[node] == names.size()) return true;
    }
  }
  return names.empty();
}

}  // namespace

bool has_node_with_all_mirrors(const ClusterState& state, const PlanState& plan) {
  return has_common_node(state, mirrors_of_plan(state, plan));
}

bool has_node_with_declared_mirrors(const ClusterState& state, const PlanState& plan) {
  std::vector<std::string> names;
  for (const auto& [vm, member] : plan.vms) {
    const auto declared = state.config.vms.find(name_of(vm));
    if (declared == state.config.vms.end()) continue;
    const auto own = mirrors_of(state.config, declared->second.domain.devices);
    names.insert(names.end(), own.begin(), own.end());
  }
  return has_common_node(state, names);
}

bool draws_mirrors(std::uint64_t seed) {
  return Prng(seed ^ 0x6d6972726f7273).chance(250);
}

void draw_mirrors(SimOptions& sim) {
  if (sim.nodes < 2) return;
  Prng prng(sim.seed ^ 0x636f70696573);
  sim.node.size.total.memory = sim.vm_size.memory * sim.vms;
  if (sim.nodes == 2 && prng.chance(700)) {
    sim.network.device_votes = 1;
    sim.network.two_node = false;
  }
  // The node that receives a plan needs a copy of all its mirrors, and a ring may have no such
  // node.
  const bool is_ring = Prng(sim.seed ^ 0x72696e67).chance(500);
  sim.adjust = [before = std::move(sim.adjust), prng, is_ring, nodes = sim.voters(),
                vms = std::min(sim.vms, 3U)](Declarations& all) {
    if (before) before(all);
    Prng own = prng;
    for (std::uint32_t number = 1; number <= vms; ++number) {
      const std::string vm = name_of(vm_id(number));
      allow_every_node(all, vm);
      auto first = static_cast<std::uint32_t>(own.below(nodes));
      auto second = static_cast<std::uint32_t>(first + 1 + own.below(nodes - 1)) % nodes;
      if (is_ring && !all.recovery_plans.empty()) {
        first = (2 * number - 2) % nodes;
        second = (first + 1) % nodes;
      }
      for (int disks = own.chance(200) ? 2 : 1; disks > 0; --disks) {
        const std::string name = "m" + std::to_string(all.mirrors.size() + 1);
        MirrorDeclaration& mirror =
            declare_mirror(all, name, {name_of(NodeId(first + 1)), name_of(NodeId(second + 1))});
        if (own.chance(300)) mirror.verify_every = seconds(own.between(120, 600));
        use_mirror(all, vm, name);
      }
    }
    for (std::uint32_t number = nodes + 1; all.nodes.contains(name_of(NodeId(number))); ++number) {
      all.nodes.at(name_of(NodeId(number))).mirroring.reset();  // a satellite
    }
  };
}

ClientId command_mirror(SimCluster& cluster, NodeId via, MirrorCommandKind kind,
                        const std::string& mirror, NodeId node) {
  cluster.env().mirrors->at(mirror).checker.on_command(kind, node);
  const bool has_node = kind != MirrorCommandKind::verify;
  return cluster.send(via, MirrorCommand{mirror, kind, has_node ? name_of(node) : ""});
}

MirrorWorkload::MirrorWorkload(SimCluster& cluster)
    : cluster_(cluster),
      mirrors_(*cluster.env().mirrors),
      prng_(cluster.options().seed ^ 0x726573796e63) {}

void MirrorWorkload::plan(Schedule& schedule, SimTime begin, SimTime end) {
  struct Kind {
    const char* name;
    std::uint32_t share;  // of the runs, in thousandths
    Act act;
  };
  static constexpr Kind kKinds[] = {
      {"mirror_link", 600, &MirrorWorkload::cut_link},
      {"mirror_power", 300, &MirrorWorkload::cut_power},
      {"mirror_disk_fails", 400, &MirrorWorkload::fail_disk},
      {"mirror_disk_replaced", 150, &MirrorWorkload::replace_disk},
      {"mirror_host", 400, &MirrorWorkload::disturb_host},
      {"mirror_transition", 500, &MirrorWorkload::interrupt_transition},
      {"mirror_migration", 500, &MirrorWorkload::interrupt_migration},
      {"mirror_drbdadm", 150, &MirrorWorkload::use_drbdadm},
      {"mirror_command", 200, &MirrorWorkload::command},
      {"mirror_declaration", 300, &MirrorWorkload::redeclare},
      {"mirror_added", 300, &MirrorWorkload::declare_during_migration},
      {"mirror_differs", 300, &MirrorWorkload::verify_during_drain},
      {"mirror_disk_hangs", 150, &MirrorWorkload::hang_disk}};
  if (mirrors_.all.empty()) return;
  mirrors_.faults.separate_network = prng_.chance(500);
  mirrors_.env.resync_time = seconds(prng_.between(1, 30));
  for (const Kind& kind : kKinds) {
    Prng prng(prng_.next());
    if (!prng.chance(kind.share)) continue;
    const SimTime mean = seconds(15 << prng.below(4));
    for (SimTime at = begin; (at += between(prng, SimTime(0), 2 * mean)) < end;) {
      schedule.add(at, kind.name, prng.next(), [this, act = kind.act](Prng& own) {
        if (!quiet_) act_on_any_copy(act, own);
      });
    }
  }
}

void MirrorWorkload::act_on_any_copy(Act act, Prng& prng) {
  const std::string name = "m" + std::to_string(prng.below(mirrors_.all.size()) + 1);
  SimMirror& mirror = mirrors_.at(name);
  const auto& copies = mirror.checker.record().copies;
  if (copies.empty()) return;
  NodeId node = copies.begin()->first;
  NodeId peer = copies.rbegin()->first;
  if (prng.chance(500)) std::swap(node, peer);
  const NodeId via(static_cast<std::uint32_t>(prng.below(cluster_.options().nodes) + 1));
  (this->*act)({name, mirror.drbd.ends.at(node), mirror.drbd.ends.at(peer), via}, prng);
}

void MirrorWorkload::later(SimTime delay, std::function<void()> action) {
  cluster_.env().queue.after(delay, [this, run = std::move(action)] {
    if (!quiet_) run();
  });
}

// ---- faults ------------------------------------------------------------------------------------

void MirrorWorkload::cut_link(const Target& target, Prng& prng) {
  mirrors_.set_link(target.end.id, false);
  later(between(prng, seconds(1), seconds(prng.chance(500) ? 8 : 60)),
        [this, id = target.end.id] { mirrors_.set_link(id, true); });
}

void MirrorWorkload::cut_power(const Target& target, Prng& prng) {
  for (const NodeId id : {target.end.id, target.peer.id}) {
    cluster_.power_cut(id.value);
    // Some hosts lose the record of their stamps. A draw here would change the other faults.
    auto& volume = mirrors_.at(target.name).drbd.ends.at(id).volume;
    if (volume && cluster_.options().seed % 4 == 0) volume->stamped.reset();
    later(between(prng, seconds(0), seconds(60)), [this, id] { cluster_.power_back(id.value); });
    if (prng.chance(700)) break;
  }
}

// A second fault may follow before the failure is in the log.
void MirrorWorkload::fail_disk(const Target& target, Prng& prng) {
  mirrors_.set_failed(target.name, target.end.id, true);
  later(between(prng, milliseconds(1), seconds(prng.chance(300) ? 1 : 60)),
        [this, target] { mirrors_.set_failed(target.name, target.end.id, false); });
  if (prng.chance(300)) interrupt(target, prng);
}

void MirrorWorkload::hang_disk(const Target& target, Prng& prng) {
  mirrors_.hang(target.name, target.end.id);
  later(between(prng, seconds(1), seconds(60)),
        [this, target] { mirrors_.set_failed(target.name, target.end.id, false); });
}

// No protocol survives the loss of both copies, and a command to discard one may be delayed.
bool MirrorWorkload::may_lose(const Target& target) const {
  const auto earlier = given_up_.find(target.name);
  return (earlier == given_up_.end() || earlier->second == target.end.id) &&
         is_sound(mirrors_.at(target.name).drbd, target.peer) && !target.peer.volume->failed &&
         !target.end.write;
}

// The operator may put the former disk back, before or after the new one is complete, and perhaps
// while the hosts are off.
void MirrorWorkload::replace_disk(const Target& target, Prng& prng) {
  if (!may_lose(target)) return;
  given_up_[target.name] = target.end.id;
  attended_.insert(target.name);
  // A short cut keeps DRBD from beginning a generation that the former disk lacks.
  if (prng.chance(300)) cut_link(target, prng);
  mirrors_.replace_disk(target.name, target.end.id);
  if (prng.chance(500)) return;
  later(between(prng, seconds(1), 2 * mirrors_.env.resync_time), [this, target, prng]() mutable {
    if (!may_lose(target)) return;
    if (prng.chance(300)) cut_power(target, prng);
    mirrors_.replace_disk(target.name, target.end.id, true);
  });
}

void MirrorWorkload::disturb_host(const Target& target, Prng& prng) {
  MirrorFaults& faults = mirrors_.faults;
  faults.hosts[target.end.id] = static_cast<MirrorHostFault>(prng.below(3));
  faults.actions = static_cast<std::uint32_t>(prng.below(500));
  faults.idle_guests = prng.chance(300);
  if (prng.chance(100)) mirrors_.rot(target.name, target.end.id);
  later(between(prng, seconds(5), seconds(60)),
        [&faults] { faults = {.separate_network = faults.separate_network, .cut = faults.cut}; });
}

void MirrorWorkload::interrupt(const Target& target, Prng& prng) {
  SimNode& node = cluster_.node(prng.chance(500) ? target.end.id : target.peer.id);
  const std::uint64_t kind = prng.below(8);
  if (kind < 4) cut_link(target, prng);
  if (kind == 3 || kind == 4) {
    cluster_.partition({{node.id().value}});
    later(between(prng, seconds(1), seconds(40)), [this] { cluster_.heal(); });
  }
  if ((kind == 2 || kind == 5) && node.running()) node.kill_daemon();
  if (kind >= 6) cut_power(target, prng);
}

// Random faults rarely hit the short steps of a recovery, so this one waits for the next of them.
void MirrorWorkload::interrupt_transition(const Target& target, Prng& prng) {
  const auto step = [&end = target.end] {
    return std::tuple(end.link, end.disk, end.primary, end.permit);
  };
  later(milliseconds(40), [this, target, prng, step, before = step()]() mutable {
    if (step() != before && prng.chance(400)) return interrupt(target, prng);
    if (!prng.chance(1)) interrupt_transition(target, prng);
  });
}

void MirrorWorkload::interrupt_migration(const Target& target, Prng& prng) {
  const auto vm = mirrors_.at(target.name).checker.record().vm;
  if (!vm) return;
  cluster_.send(target.via, VmCommand{name_of(*vm), VmCommandKind::migrate, false});
  const SimTime delay = between(prng, seconds(0), seconds(prng.chance(300) ? 1 : 12));
  if (prng.chance(600)) later(delay, [this, target, prng]() mutable { interrupt(target, prng); });
}

// ---- the operator ------------------------------------------------------------------------------

// Gives a VM with one mirror a second one, at any point of a migration. A run gains one mirror.
void MirrorWorkload::declare_during_migration(const Target& target, Prng& prng) {
  const auto vm = mirrors_.at(target.name).checker.record().vm;
  if (!vm) return;
  cluster_.send(target.via, VmCommand{name_of(*vm), VmCommandKind::migrate, false});
  later(between(prng, seconds(0), seconds(6)), [this, target, name = name_of(*vm)] {
    if (!cluster_.node(target.via).running()) return;
    const Configuration& config = cluster_.node(target.via).state().config;
    const std::string added = "m" + std::to_string(cluster_.declarations().mirrors.size() + 1);
    if (mirrors_.all.contains(added) || !config.mirrors.contains(target.name) ||
        !config.vms.contains(name) || config.vms.at(name).domain.devices.contains("disk/vdd")) {
      return;
    }
    ApplyConfiguration change{.base = config.version};
    const VmDeclaration& declared = change.upsert.vms[name] = config.vms.at(name);
    change.upsert.domain_xml[declared.domain.xml] = config.domain_xml.at(declared.domain.xml);
    declare_mirror(change.upsert, added, config.mirrors.at(target.name).nodes);
    use_mirror(change.upsert, name, added);
    cluster_.send(target.via, std::move(change));
  });
}

// A verification finds a copy to differ just before failback or balancing could return to it.
void MirrorWorkload::verify_during_drain(const Target& target, Prng& prng) {
  const std::string node = name_of(target.end.id);
  cluster_.send(target.via, NodeCommand{node, NodeCommandKind::drain, false});
  later(seconds(20), [this, target] {
    mirrors_.rot(target.name, target.end.id);
    command_mirror(cluster_, target.via, MirrorCommandKind::verify, target.name);
  });
  later(between(prng, seconds(20), seconds(90)), [this, via = target.via, node] {
    cluster_.send(via, NodeCommand{node, NodeCommandKind::undrain, false});
  });
}

// A forced promotion is recognizable only if the other copy has begun a generation of its own.
void MirrorWorkload::use_drbdadm(const Target& target, Prng& prng) {
  if (cluster_.node(target.end.id).host().frozen) return;
  if (prng.chance(400)) return mirrors_.disconnect_by_hand(target.name, target.end.id);
  const MirrorCopy& copy = mirrors_.at(target.name).checker.record().copies.at(target.end.id);
  const bool force = copy.state == CopyState::stale && !copy.expendable &&
                     !given_up_.contains(target.name) && target.peer.primary &&
                     target.peer.peer_disk == MirrorDisk::outdated;
  if (mirrors_.promote_by_hand(target.name, target.end.id, force)) attended_.insert(target.name);
}

void MirrorWorkload::command(const Target& target, Prng& prng) {
  const auto kind = static_cast<MirrorCommandKind>(prng.below(3));
  if (kind != MirrorCommandKind::verify) {
    const NodeId loser = kind == MirrorCommandKind::resync ? target.end.id : target.peer.id;
    if (kind == MirrorCommandKind::resync && !may_lose(target)) return;
    if (given_up_.try_emplace(target.name, loser).first->second != loser) return;
    attended_.insert(target.name);
  }
  command_mirror(cluster_, target.via, kind, target.name, target.end.id);
}

// Grows the mirror, or moves this copy of all mirrors of its VM, and may soon move it back.
void MirrorWorkload::redeclare(const Target& target, Prng& prng) {
  if (!cluster_.node(target.via).running()) return;
  const ClusterState& state = cluster_.node(target.via).state();
  if (!state.mirrors.contains(target.name)) return;
  ApplyConfiguration change{.base = state.config.version};
  ApplyConfiguration undo;
  const auto& nodes = state.config.mirrors.at(target.name).nodes;
  const bool moves = std::ranges::count(nodes, name_of(target.via)) == 0 &&
                     !is_quorum_node(state, target.via) && !is_satellite(state, target.via) &&
                     prng.chance(700);
  for (const auto& [name, declared] : state.config.mirrors) {
    if (moves ? declared.nodes != nodes : name != target.name) continue;
    MirrorDeclaration& mirror = change.upsert.mirrors[name] = declared;
    if (moves) {
      if (given_up_.try_emplace(name, target.end.id).first->second != target.end.id) return;
      std::ranges::replace(mirror.nodes, name_of(target.end.id), name_of(target.via));
      attended_.insert(name);
      undo.upsert.mirrors[name] = declared;
    } else {
      *mirror.size += kSimMirrorSize;
    }
  }
  cluster_.send(target.via, std::move(change));
  if (moves && prng.chance(300)) {
    later(between(prng, milliseconds(0), milliseconds(200)), [this, target, prng]() mutable {
      fail_disk({target.name, target.peer, target.end, target.via}, prng);
    });
  }
  if (!moves || prng.chance(500)) return;
  later(between(prng, seconds(1), mirrors_.env.resync_time), [this, target, undo]() mutable {
    if (!cluster_.node(target.via).running()) return;
    undo.base = cluster_.node(target.via).state().config.version;
    cluster_.send(target.via, std::move(undo));
  });
}

void MirrorWorkload::quiet() {
  quiet_ = true;
  mirrors_.faults = {};
  for (auto& [name, mirror] : mirrors_.all) {
    for (const auto& [id, end] : mirror.drbd.ends) mirrors_.set_failed(name, id, false);
  }
}

// After a failover, the home site can receive the plan again only on a node with all its mirrors.
void MirrorWorkload::gather_copies(const SimNode& via, const PlanState& plan) {
  const ClusterState& state = via.state();
  if (plan.is_owner() || has_node_with_all_mirrors(state, plan)) return;
  const std::vector<std::string> names = mirrors_of_plan(state, plan);
  const NodeId common = state.mirrors.at(names.front()).primary;
  ApplyConfiguration change{.base = state.config.version};
  for (const std::string& name : names) {
    const Mirror& mirror = state.mirrors.at(name);
    if (mirror.copies.contains(common)) continue;
    if (!is_redundant(state, mirror)) return;
    if (mirror.mismatch != 0) {
      command_mirror(cluster_, via.id(), MirrorCommandKind::resync, name,
                     peer_of(mirror, mirror.primary));
      return;
    }
    MirrorDeclaration& moved = change.upsert.mirrors[name] = state.config.mirrors.at(name);
    std::ranges::replace(moved.nodes, name_of(peer_of(mirror, mirror.primary)), name_of(common));
    attended_.insert(name);
  }
  cluster_.send(via.id(), std::move(change));
}

// A guest that has failed over to a copy that was being moved keeps that copy in the mirror.
void MirrorWorkload::withdraw_stalled_move(const SimNode& via, const std::string& name) {
  const ClusterState& state = via.state();
  const Mirror& mirror = state.mirrors.at(name);
  if (!mirror.leaving || !is_in_use_on(state, mirror, mirror.leaving->id)) return;
  ApplyConfiguration change{.base = state.config.version};
  for (const auto& [sibling, record] : state.mirrors) {
    if (record.vm != mirror.vm) continue;
    MirrorDeclaration& kept = change.upsert.mirrors[sibling] = state.config.mirrors.at(sibling);
    kept.nodes = {name_of(record.copies.begin()->first), name_of(record.copies.rbegin()->first)};
  }
  cluster_.send(via.id(), std::move(change));
}

bool MirrorWorkload::attend_copy(const SimNode& via, const std::string& name, NodeId id) {
  const ClusterState& state = via.state();
  const Mirror& mirror = state.mirrors.at(name);
  const MirrorCopy& copy = mirror.copies.at(id);
  const SimDrbd& drbd = mirrors_.at(name).drbd;
  const DrbdEnd& end = drbd.ends.at(id);
  const DrbdEnd& peer = drbd.ends.at(peer_of(mirror, id));
  // M8: the copy stays unused if its verification was cancelled.
  if (copy.is_unproven && mirror.mismatch == 0 && !mirror.verification && !mirror.verify_by) {
    command_mirror(cluster_, via.id(), MirrorCommandKind::verify, name);
  }
  // M8: such a copy is not connected to an intact one. No seed rolls a volume back.
  if (is_doubted(mirror, id) && copy.stamped && !end.is_connected() && is_sound(drbd, end) &&
      cluster_.active_nodes().size() >= drbd.ends.size()) {
    attended_.insert(name);
    if (is_usable(state, mirror, id)) {
      command_mirror(cluster_, via.id(), MirrorCommandKind::accept, name, id);
    }
  }
  // M6: after a reboot, nothing shows that this generation has no writes of its own.
  const bool lacks_evidence = end.split_brain && end.has_disk() &&
                              end.metadata().uuids.current == end.released_in_earlier_boot;
  if (lacks_evidence || is_overtaken(drbd, end, peer)) attended_.insert(name);
  // M8: a copy whose disk has failed unrecorded has old stamps, like one that was rolled back.
  if (is_doubted(mirror, id) && !is_sound(drbd, end)) attended_.insert(name);
  // The operator removes a disk again that was put back and is refused.
  const bool is_unrelated = end.primary && drbd.readable(end) != nullptr && copy.observed &&
                            copy.observed->failure &&
                            copy.observed->failure->detail == kUnrelatedData;
  const bool is_refused =
      is_unrelated || copy_problem(state, name, id) == notice::mirror_volume_exchanged;
  if (is_refused && !end.has_disk() && is_sound(drbd, peer) &&
      mirrors_.at(name).removed.contains(id)) {
    mirrors_.replace_disk(name, id);
  }
  // Only a reset ends the held I/O of a primary that DRBD connects to neither copy.
  if (!end.primary || !end.awaits_data) return false;
  const bool can_reconnect =
      is_usable(state, mirror, peer.id) && (end.has_disk() || end.exposed == peer.exposed);
  if (can_reconnect) return false;
  cluster_.power_cut(id.value);
  cluster_.power_back(id.value);
  return true;
}

void MirrorWorkload::choose_copy(const SimNode& via, const std::string& name) {
  const ClusterState& state = via.state();
  const Mirror& mirror = state.mirrors.at(name);
  const SimDrbd& drbd = mirrors_.at(name).drbd;
  for (const auto& [id, copy] : mirror.copies) {
    const NodeId peer = peer_of(mirror, id);
    const DrbdEnd& other = drbd.ends.at(peer);
    if (!is_sound(drbd, drbd.ends.at(id)) || cluster_.active_nodes().size() < drbd.ends.size()) {
      continue;
    }
    // The VM began to run there before it was given this disk. The rejection asks for a stop.
    const auto restart_guest_of_peer = [&] {
      const bool is_open = other.primary && mirrors_.is_open(mirrors_.at(name), peer);
      if (!is_in_use_on(state, mirror, peer) || is_open) return;
      cluster_.send(via.id(), VmCommand{vm_of(state, mirror)->name, VmCommandKind::restart, false});
    };
    if (!is_usable(state, mirror, id)) {
      if (is_usable(state, mirror, peer) || !drbd.ends.at(id).has_disk()) continue;
      if (is_current(mirror, peer) && !is_current(mirror, id) && is_sound(drbd, other)) continue;
      // A replica would lose its points, so the operator prefers to put the other disk back.
      const auto& removed = mirrors_.at(name).removed;
      if (copy.stale_since && receiving_plan(state, mirror) != nullptr && !other.volume &&
          removed.contains(peer) && removed.at(peer)) {
        return mirrors_.replace_disk(name, peer, true);
      }
      command_mirror(cluster_, via.id(), MirrorCommandKind::accept, name, id);
      if (!other.volume) restart_guest_of_peer();
    } else if (mirror.copies.at(peer).state == CopyState::diverged ||
               (mirror.mismatch != 0 && !is_current(mirror, peer)) ||
               (!other.is_connected() && copy_problem(state, name, peer))) {
      command_mirror(cluster_, via.id(), MirrorCommandKind::resync, name, peer);
      if (!is_current(mirror, peer)) restart_guest_of_peer();
    } else if (mirror.mismatch != 0 && (copy.is_unproven || mirror.copies.at(peer).is_unproven)) {
      // M8: no guest begins to use such a copy until one of the two has been given up.
      const NodeId idle = is_in_use_on(state, mirror, peer) ? id : peer;
      command_mirror(cluster_, via.id(), MirrorCommandKind::resync, name, idle);
    }
    return;
  }
}

void MirrorWorkload::unblock() {
  const SimNode* best = cluster_.authority();
  if (best == nullptr) return;
  const ClusterState& state = best->state();
  for (const auto& [name, plan] : state.sites.plans) gather_copies(*best, plan);
  for (const auto& [name, mirror] : state.mirrors) {
    if (mirror.mismatch != 0) attended_.insert(name);
    withdraw_stalled_move(*best, name);
    for (const auto& [id, copy] : mirror.copies) {
      if (attend_copy(*best, name, id)) return;
    }
    if (attended_.contains(name) || state.untrusted_since != ClusterTime{}) {
      choose_copy(*best, name);
    }
  }
}

void MirrorWorkload::clean_up() {
  if (cluster_.options().balance) end_periodic_verification();
  check_verification();
}

// Each verification restarts the stabilization window, so that balancing could not come to rest.
void MirrorWorkload::end_periodic_verification() {
  const SimNode* best = cluster_.authority();
  if (best == nullptr || best->state().config.mirrors.empty()) return;
  ApplyConfiguration change{.base = best->state().config.version};
  change.upsert.mirrors = best->state().config.mirrors;
  for (auto& [name, mirror] : change.upsert.mirrors) mirror.verify_every = Duration(0);
  const ControlReply reply = cluster_.request(best->id(), std::move(change));
  if (reply.code == ReplyCode::done) return;
  cluster_.checkers().fail("L1", "verify_every cannot be changed: " + describe_reply(reply));
}

void MirrorWorkload::check_verification() {
  for (const auto& entry : mirrors_.all) {
    const std::string& name = entry.first;
    const auto& ends = entry.second.drbd.ends;
    const auto record = [&]() -> const Mirror& {
      return cluster_.node(1).state().mirrors.at(name);
    };
    const auto differ = [&] {
      const DrbdEnd& end = ends.at(record().primary);
      return differing_blocks(*end.volume, *ends.at(end.peer).volume).any();
    };
    // Repeats the command, because another task may cause its rejection.
    const auto run = [&](MirrorCommandKind kind, const std::function<bool()>& is_done) {
      for (int attempt = 0; attempt < 10 && cluster_.settle(minutes(30)); ++attempt) {
        command_mirror(cluster_, NodeId(1), kind, name, peer_of(record(), record().primary));
        if (cluster_.run_until(is_done, minutes(2))) return cluster_.settle(minutes(30));
      }
      cluster_.checkers().fail("L1", std::string(yaml_value(kind)) + " of " + name + " fails");
      return false;
    };
    // A mirror that was added during the faults may have been lost with the cluster's state (R10).
    if (cluster_.violated() || !cluster_.node(1).state().mirrors.contains(name)) continue;
    // The guest leaves a copy that then goes bad, and could return to it by itself.
    const NodeId left = record().primary;
    const bool is_displaced = name == "m1" && may_migrate_by_itself(cluster_);
    if (is_displaced) {
      cluster_.request(NodeId(1), NodeCommand{name_of(left), NodeCommandKind::drain, false});
      // A verification that is already running may have passed the block that goes bad.
      cluster_.run_until([&] { return record().primary != left && !record().verification; },
                         minutes(2));
      mirrors_.rot(name, left);
    }
    if (!is_displaced && !differ() && prng_.chance(700)) continue;
    const auto before = record().verified_at;
    if (!run(MirrorCommandKind::verify, [&] { return record().verified_at != before; })) return;
    if (differ() != (record().mismatch != 0)) {
      return cluster_.checkers().fail("L2", "the verification of " + name + " has a wrong result");
    }
    if (is_displaced) {
      cluster_.request(NodeId(1), NodeCommand{name_of(left), NodeCommandKind::undrain, false});
      cluster_.run_for(minutes(3));
    }
    if (differ())
      run(MirrorCommandKind::resync, [&] { return !differ() && record().mismatch == 0; });
  }
}

}  // namespace clusterd::sim
