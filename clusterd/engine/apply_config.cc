// What operators change: declarations, orders, their word about the dead and about old states.
#include <algorithm>

#include "clusterd/base/archive.h"
#include "clusterd/base/text.h"
#include "clusterd/engine/admission.h"
#include "clusterd/engine/apply_detail.h"
#include "clusterd/engine/heartbeat.h"
#include "clusterd/engine/hold.h"
#include "clusterd/engine/review.h"
#include "clusterd/engine/state_size.h"
#include "clusterd/engine/unmanaged.h"
#include "clusterd/engine/upgrade.h"
#include "clusterd/model/check.h"
#include "clusterd/model/heartbeat.h"
#include "clusterd/model/merge.h"

namespace clusterd::apply_detail {
namespace {

std::string refuse_vm_delete(const ClusterState& state, const std::string& name) {
  const auto declared = state.config.vms.find(name);
  if (declared == state.config.vms.end()) return "there is no VM " + name;
  const auto vm = state.vms.find(declared->second.domain.uuid);
  if (vm == state.vms.end()) return {};
  if (vm->second.operation) return name + " has an operation under way: wait for it";
  for (const auto& [host, sighting] : vm->second.holders) {
    if (in_view(state, host)) {
      return name + " is on " + node_name(state, host.node) + ": `clusterctl vm stop " + name +
             "` first. To keep it running without being managed, do not delete it: `clusterctl vm "
             "disable " +
             name + "`";
    }
  }
  return {};
}

// R25: configuration never removes evidence.
std::string refuse_node_delete(const ClusterState& state, const std::string& name) {
  if (!state.config.nodes.contains(name)) return "there is no node " + name;
  const auto id = node_by_name(state, name);
  if (!id) return {};
  if (member_of(state, *id) != nullptr || state.view.ring_only.contains(*id)) {
    return name + " is in the cluster: stop its daemon and Corosync first";
  }
  const NodeState& node = state.nodes.at(*id);
  // Of a state in doubt it may have been a member since, even if that has never seen it.
  const bool dead = (node.boot == BootId{} && state.accepted) || counts_as_dead(state, node);
  if (!dead) return name + " is not proven dead: `clusterctl node confirm-dead " + name + "`";
  return {};
}

Configuration with_deletions(Configuration config, const ChangeConfiguration& body) {
  for (const auto& name : body.delete_vms) config.vms.erase(name);
  for (const auto& name : body.delete_nodes) config.nodes.erase(name);
  for (const auto& name : body.delete_fence_devices) config.fence_devices.erase(name);
  for (const auto& name : body.delete_profiles) config.profiles.erase(name);
  std::set<Digest> used;
  for (const auto& [name, vm] : config.vms) used.insert(vm.domain.xml);
  std::erase_if(config.domain_xml, [&](const auto& xml) { return !used.contains(xml.first); });
  return config;
}

// It is being declared, and runs already, as far as its host has told: nobody else starts it before
// that host has answered, however long it is away (R5).
void expect_where_it_runs(ClusterState& state, const VmId& id, VmState& vm) {
  for (auto& [node_id, node] : state.nodes) {
    const bool dead = node.boot == BootId{} || node.dead.contains(node.boot);
    if (!had_undeclared(node, id) || dead) continue;
    vm.holders[{node_id, node.boot}] = Sighting{};
    // Who left in peace is missed from now on, and may come back.
    const ClusterTime grace = state.time + state.config.cluster.timers.leave_grace;
    if (node.departure) node.departure->deadline = std::max(node.departure->deadline, grace);
  }
}

void adopt_declaration(ClusterState& state, const std::string& name,
                       const VmDeclaration& declaration) {
  const VmId id = declaration.domain.uuid;
  const bool is_new = !state.vms.contains(id);
  VmState& vm = state.vms[id];
  const ResolvedVm policy = resolve(state.config, declaration);
  vm.name = name;
  // A guest that runs keeps what it has until its next start: it counts as the larger of both.
  vm.size = vm.holders.empty() ? policy.size
                               : Resources{std::max(vm.size.memory, policy.size.memory),
                                           std::max(vm.size.vcpus, policy.size.vcpus)};
  vm.tombstone = false;
  // A guest that runs keeps the disks that it was started with.
  const auto& disks = declaration.domain.disks;
  if ((vm.holders.empty() && !vm.hold) || vm.disks.empty()) vm.disks = disks;
  const bool starts = vm.operation && vm.operation->kind == VmOpKind::start;  // with old or new XML
  if (starts) vm.disks.insert(disks.begin(), disks.end());
  if (is_new) {
    vm.started_with = declaration.domain.size;  // if it runs already
    vm.declared = policy.state;
    vm.eligible_since = state.time;
    vm.parked = state.shut_down.has_value();
    expect_where_it_runs(state, id, vm);
    for (const auto& [node_id, node] : state.nodes) {
      // A dead host that had it may start it by itself when it boots (autostart).
      if (may_run_unasked(state, node_id) || had_undeclared(node, id)) vm.awaiting.insert(node_id);
    }
    return;
  }
  // Three-way: an order stands until the file's own word changes.
  if (policy.state != vm.declared) {
    vm.declared = policy.state;
    vm.ordered.reset();
    vm.guest_off = false;
    vm.failures.starts = {};
    vm.eligible_since = state.time;
  }
}

// Every VM of the state that no declaration names any more becomes a tombstone, or goes.
void bury_undeclared(ClusterState& state) {
  std::set<VmId> declared;
  for (const auto& [name, vm] : state.config.vms) declared.insert(vm.domain.uuid);
  for (auto vm = state.vms.begin(); vm != state.vms.end();) {
    const bool gone = !declared.contains(vm->first);
    if (gone) vm->second.tombstone = true;
    const bool held = !vm->second.holders.empty() || vm->second.leftover || vm->second.hold;
    vm = gone && !held ? state.vms.erase(vm) : std::next(vm);
  }
}

// What the cluster's own knowledge says against it, beyond the configuration itself.
std::vector<Finding> against(const ClusterState& state, const ChangeConfiguration& body) {
  std::vector<Finding> findings;
  const auto add = [&](const std::string& path, const std::string& message) {
    if (!message.empty()) findings.push_back({path, message, Severity::error});
  };
  for (const auto& name : body.delete_vms) add("vms." + name, refuse_vm_delete(state, name));
  for (const auto& [name, vm] : body.upsert.vms) {
    const auto known = state.config.vms.find(name);
    const bool another =
        known != state.config.vms.end() && known->second.domain.uuid != vm.domain.uuid;
    const std::string no = another ? refuse_vm_delete(state, name) : "";
    if (!no.empty()) add("vms." + name + ".domain", "another UUID makes it another VM, and " + no);
  }
  const auto known = [&](const std::string& kind, const auto& declared) {
    for (const auto& [name, value] : declared) {
      add(kind + name, needs_upgrade(state, level_of(value)));
    }
  };
  known("profiles.", body.upsert.profiles);
  known("vms.", body.upsert.vms);
  for (const auto& name : body.delete_nodes) add("nodes." + name, refuse_node_delete(state, name));
  for (const auto& name : body.delete_fence_devices) {
    if (!state.config.fence_devices.contains(name)) {
      add("fence_devices." + name, "there is no fence device " + name);
    }
  }
  for (const auto& name : body.delete_profiles) {
    if (!state.config.profiles.contains(name)) {
      add("profiles." + name, "there is no profile " + name);
    }
  }
  for (const auto& [digest, xml] : body.upsert.domain_xml) {
    if (digest_of(xml) != digest) add("vms", "a domain's XML does not match its digest");
  }
  if (body.upsert.cluster && !body.upsert.cluster->name.empty() &&
      body.upsert.cluster->name != state.name) {
    add("cluster.name", "this cluster was founded as " + state.name + "; names do not change");
  }
  std::string names;
  for (const auto& [id, node] : state.nodes) add_to_list(names, node.name);
  for (const auto& [name, node] : body.upsert.nodes) {
    if (node_by_name(state, name)) continue;
    add("nodes." + name, "no such node in corosync.conf; it has " + names);
  }
  return findings;
}

// A disk belongs to whoever may be running with it, whatever is declared of him now.
std::vector<Finding> disks_in_use(const ClusterState& state, const Configuration& next) {
  std::map<std::string, VmId> writers;
  for (const auto& [id, vm] : state.vms) {
    if (vm.holders.empty() && !vm.hold) continue;
    for (const std::string& disk : vm.disks) writers.emplace(disk, id);
  }
  std::vector<Finding> findings;
  for (const auto& [name, vm] : next.vms) {
    for (const std::string& disk : vm.domain.disks) {
      const auto writer = writers.find(disk);
      if (writer == writers.end() || writer->second == vm.domain.uuid) continue;
      const VmState& other = state.vms.at(writer->second);
      const std::string on = other.hold ? "" : node_name(state, other.holders.begin()->first.node);
      const std::string uuid = writer->second.str();
      const std::string user =
          other.hold ? "the held VM " + other.name + ": " + hold_reason(state, other)
          : other.tombstone
              ? "a deleted VM that may run on " + on + ": `virsh shutdown " + uuid + "` there"
              : other.name + " (" + uuid + "), which may run on " + on + ": stop that one first";
      findings.push_back({"vms." + name + ".domain", "its disk " + disk + " is in use by " + user,
                          Severity::error});
    }
  }
  return findings;
}

// The devices of a host, by name.
std::map<std::string, FenceDevice> devices_of(const Configuration& config,
                                              const std::string& node) {
  std::map<std::string, FenceDevice> devices;
  const auto declared = config.nodes.find(node);
  if (declared == config.nodes.end()) return devices;
  for (const auto& level : declared->second.fencing) {
    for (const std::string& name : level) devices[name] = config.fence_devices.at(name);
  }
  return devices;
}

// What was said of a living host was said by another device, for all that is known: the one that is
// declared now has yet to say "on" (R17). Nor does that count which is being asked just now.
void forget_readings(ClusterState& state, const Configuration& next) {
  for (auto& [id, node] : state.nodes) {
    const auto devices = devices_of(next, node.name);
    for (const auto& [name, before] : devices_of(state.config, node.name)) {
      const auto now = devices.find(name);
      const bool same = now != devices.end() && now->second.agent == before.agent &&
                        now->second.options == before.options &&
                        now->second.secrets == before.secrets;
      if (same) continue;
      node.calibration.erase(name);
      if (node.power && node.power->kind == PowerOpKind::read_power) node.power.reset();
    }
  }
}

void adopt(ClusterState& state, Configuration config) {
  forget_readings(state, config);
  for (auto& [id, vm] : state.vms) {  // a corrected domain XML is tried at once, on every node
    const VmDeclaration* before = vm_declaration(state, vm);
    const auto after = config.vms.find(vm.name);
    if (before == nullptr || after == config.vms.end()) continue;
    if (before->domain.xml != after->second.domain.xml) vm.failures.starts = {};
  }
  state.config = std::move(config);
  for (const auto& [name, vm] : state.config.vms) adopt_declaration(state, name, vm);
  bury_undeclared(state);
}

bool hinders(const Finding& finding) {
  return finding.severity == Severity::error;
}

// What the reserve says against it.
void ask_admission(const ClusterState& state, Judged& judged) {
  const auto concern = concerns_reserve(state.config, judged.next);
  if (!concern) return;
  const auto objection = objection_to(state, adopted(state, judged.next), state.time);
  if (!objection) return;
  const Severity severity = objection->hinders ? Severity::error : Severity::warning;
  judged.findings.push_back({*concern, objection->text, severity});
  if (!objection->hinders) judged.alarm = *concern + ": " + objection->text;
}

}  // namespace

}  // namespace clusterd::apply_detail

namespace clusterd {

ClusterState adopted(const ClusterState& state, const Configuration& config) {
  ClusterState after = state;
  apply_detail::adopt(after, config);
  for (auto& [id, vm] : after.vms) {
    if (!state.vms.contains(id)) vm.awaiting.clear();
  }
  return after;
}

Judged judge(const ClusterState& state, const ChangeConfiguration& body) {
  Judged judged{apply_detail::against(state, body),
                apply_detail::with_deletions(merge(state.config, body.upsert), body)};
  if (state.cluster == ClusterId{}) {
    judged.findings = {{"", "no cluster is founded: `clusterctl init NAME`", Severity::error}};
    return judged;
  }
  judged.next.cluster.name = state.name;
  judged.next.version = state.config.version.next();
  for (Finding& finding : check(judged.next)) judged.findings.push_back(std::move(finding));
  for (Finding& finding : apply_detail::disks_in_use(state, judged.next)) {
    judged.findings.push_back(std::move(finding));
  }
  for (Finding& finding : check_state_limits(state, judged.next)) {
    judged.findings.push_back(std::move(finding));
  }
  const auto& findings = judged.findings;
  if (std::any_of(findings.begin(), findings.end(), apply_detail::hinders)) return judged;
  apply_detail::ask_admission(state, judged);
  return judged;
}

}  // namespace clusterd

namespace clusterd::apply_detail {

std::string on(Entry& entry, const ChangeConfiguration& body) {
  ClusterState& state = entry.state;
  if (state.cluster != ClusterId{} && body.base != state.config.version) {
    return "the stored configuration changed meanwhile (version " +
           std::to_string(state.config.version.value) + ", this change was made for " +
           std::to_string(body.base.value) + "): apply again";
  }
  Judged judged = judge(state, body);
  for (const Finding& finding : judged.findings) {
    if (!hinders(finding)) continue;
    return (finding.path.empty() ? "" : finding.path + ": ") + finding.message;
  }
  const std::string changes = what_changes(state.config, judged.next);
  adopt(state, std::move(judged.next));
  record(state, EventKind::configuration, entry.sender, std::nullopt,
         "configuration version " + std::to_string(state.config.version.value) + ": " + changes);
  if (!judged.alarm.empty()) {
    record(state, EventKind::alarm, std::nullopt, std::nullopt, judged.alarm);
  }
  demand_durable(state);
  return {};
}

namespace {

std::string_view name_of(VmOrderKind order) {
  switch (order) {
    case VmOrderKind::start:
      return "start";
    case VmOrderKind::stop:
      return "stop";
    case VmOrderKind::restart:
      return "restart";
    case VmOrderKind::enable:
      return "enable";
    case VmOrderKind::disable:
      return "disable";
    case VmOrderKind::migrate:
      return "migrate";
    case VmOrderKind::stay:
      return "stay";
    case VmOrderKind::release:
      return "release";
  }
  return {};
}

void obey(VmState& vm, VmOrderKind order, ClusterTime now) {
  const DesiredState before = desired(vm);
  vm.restart_ordered = false;
  switch (order) {
    case VmOrderKind::start:
      vm.ordered = DesiredState::running;
      vm.parked = false;
      break;
    case VmOrderKind::stop:
      vm.ordered = DesiredState::stopped;
      break;
    case VmOrderKind::restart:
      vm.restart_ordered = active_on(vm).has_value();
      break;
    case VmOrderKind::enable:
      vm.ordered.reset();
      if (vm.declared == DesiredState::ignored) vm.ordered = DesiredState::running;
      break;
    case VmOrderKind::disable:
      vm.ordered = DesiredState::ignored;
      break;
    case VmOrderKind::release:
      vm.hold.reset();
      vm.next_cause = Cause::restart_order;  // a recovery, so degraded mode applies
      vm.eligible_since = now;
      break;
    case VmOrderKind::migrate:
    case VmOrderKind::stay:
      return;  // order_move
  }
  vm.guest_off = false;
  vm.failures = FailureRecord{};
  vm.stops_failed = 0;
  vm.next_stop = ClusterTime{};
  // Who repeats himself lets nobody wait longer.
  if (desired(vm) != before) vm.eligible_since = now;
}

// Only an order that makes it a VM to run is new demand; whoever repeats one asks for nothing new.
std::optional<Objection> objection_to_order(const ClusterState& state, const OrderVm& body) {
  if (should_run(state.vms.at(body.vm))) return std::nullopt;
  VmState wanted = state.vms.at(body.vm);
  obey(wanted, body.order, state.time);
  if (!should_run(wanted)) return std::nullopt;
  ClusterState after = state;
  after.vms.at(body.vm) = std::move(wanted);
  // A release is the only way to end a hold, and the VM was admitted before it left.
  if (body.order == VmOrderKind::release) after.config.cluster.admission = Admission::warn;
  return objection_to(state, after, state.time);
}

}  // namespace

std::string on(Entry& entry, const OrderVm& body) {
  ClusterState& state = entry.state;
  const auto found = state.vms.find(body.vm);
  if (found == state.vms.end()) return "no such VM";
  VmState& vm = found->second;
  if (vm.tombstone) return release_deleted(state, body, vm);
  if (auto forbidden = hold_forbids(state, vm, body.order)) return std::move(*forbidden);
  if (body.order == VmOrderKind::migrate || body.order == VmOrderKind::stay) {
    return order_move(entry, body);
  }
  if (body.order == VmOrderKind::restart) {
    if (desired(vm) != DesiredState::running) return vm.name + " is not wanted running";
    const auto here = active_on(vm);
    if (here && synced_member(state, here->node) == nullptr) {
      return vm.name + " runs on " + node_name(state, here->node) +
             ", whose daemon is not there: nobody could restart it now";
    }
  }
  const auto objection = objection_to_order(state, body);
  if (objection && objection->hinders) return vm.name + ": " + objection->text;
  obey(vm, body.order, state.time);
  if (body.order == VmOrderKind::start && body.to) vm.awaiting.erase(*body.to);
  record(state, EventKind::order, std::nullopt, body.vm,
         "order: " + std::string(name_of(body.order)) + " " + vm.name);
  if (objection) {
    entry.note = vm.name + ": " + objection->text;
    record(state, EventKind::alarm, std::nullopt, body.vm, entry.note);
  }
  demand_durable(state);
  return {};
}

namespace {

// How many VMs run on this host, as far as anybody knows.
std::size_t active_vms(const ClusterState& state, const Host& host) {
  return static_cast<std::size_t>(
      std::count_if(state.vms.begin(), state.vms.end(), [&](const auto& entry) {
        const auto holder = entry.second.holders.find(host);
        return holder != entry.second.holders.end() && is_active(holder->second.state);
      }));
}

void fence_now(Loss& loss, ClusterTime now) {
  loss.ordered = true;
  loss.held = false;
  loss.next_attempt = now;
}

// A host that is alive is only switched off by somebody who says that he knows it.
std::string order_fence_alive(ClusterState& state, NodeState& node, const OrderNode& body) {
  const std::string name = node_name(state, body.host.node);
  const std::size_t vms = active_vms(state, body.host);
  if (!body.force) {
    return name + " is alive in the ring, and " + std::to_string(vms) +
           (vms == 1 ? " VM runs" : " VMs run") +
           " there: with --force it is switched off all the same";
  }
  if (node.boot != body.host.boot) return name + " has another boot now: look again";
  const NodeDeclaration* declaration = node_declaration(state, body.host.node);
  if (declaration == nullptr || declaration->fencing.empty()) return name + " has no fence device";
  const bool somebody = std::any_of(
      state.view.members.begin(), state.view.members.end(), [&](const auto& member) {
        return member.first != body.host.node && member.second.phase == MemberPhase::synced;
      });
  if (!somebody) return "no other node could fence " + name + ": nobody fences himself";
  node.fence_ordered = body.host.boot;
  if (node.loss) fence_now(*node.loss, state.time);  // it is back in the ring, its daemon is not
  record(state, EventKind::order, body.host.node, std::nullopt,
         "order: fence " + name + ", although it is alive");
  demand_durable(state);
  return {};
}

std::string order_fence(ClusterState& state, NodeState& node, const OrderNode& body) {
  const std::string name = node_name(state, body.host.node);
  if (is_replaced(state, body.host.node)) {
    return "another machine has the place of " + name + ": its devices say nothing of the old one";
  }
  if (in_view(state, body.host) || state.view.ring_only.contains(body.host.node)) {
    return order_fence_alive(state, node, body);
  }
  if (node.departure) {
    return name +
           " said goodbye and is given its time (leave_grace): if you see that it is off, "
           "`clusterctl node confirm-dead " +
           name + " --force`";
  }
  if (!node.loss || node.loss->boot != body.host.boot) return name + " is not lost";
  fence_now(*node.loss, state.time);
  record(state, EventKind::order, body.host.node, std::nullopt, "order: fence " + name);
  demand_durable(state);
  return {};
}

// The agent that runs is killed by its executor; what it has done meanwhile proves nothing, as its
// operation is closed.
std::string order_cancel_fence(ClusterState& state, NodeState& node, const OrderNode& body) {
  const std::string name = node_name(state, body.host.node);
  const bool alive = node.fence_ordered == body.host.boot ||
                     fence_of_unmanaged(state, body.host.node, state.time).has_value();
  if (!alive && (!node.loss || node.loss->boot != body.host.boot)) return name + " is not lost";
  node.fence_ordered.reset();
  if (node.unmanaged_since) node.unmanaged_since = state.time;  // its time begins anew
  if (node.loss) {
    node.loss->ordered = false;
    node.loss->held = true;
  }
  leave_off(node);
  if (node.power && node.power->kind == PowerOpKind::fence) {
    if (node.loss) ++node.loss->attempts;  // it may have switched it off
    node.power.reset();
    node.settle_until = state.time + state.config.cluster.timers.fence_settle;
  }
  record(state, EventKind::order, body.host.node, std::nullopt, "order: no fence of " + name);
  demand_durable(state);
  return {};
}

// What heartbeats on shared storage say against an operator's word; empty: nothing.
std::string refuse_confirm(const ClusterState& state, NodeId id) {
  const std::string name = node_name(state, id);
  if (const std::string witness = sign_of_life(state, id); !witness.empty()) {
    return name + " is not in the ring, and alive: " + witness +
           ". Switch it off, or repeat with --force if you stand in front of it and it is off";
  }
  if (!is_looked_for(state, id)) return {};
  return "whether " + name + " still writes heartbeats on shared storage is known in " +
         std::to_string(kHeartbeatPatience.count() / 1000) +
         " s: ask again, or repeat with --force if you stand in front of it and it is off";
}

// A host may be alive if its fence device was not asked since it went: it said goodbye and left its
// VMs running, or something hinders all fencing.
std::string nobody_has_looked(const ClusterState& state, const Host& host) {
  const NodeState& node = state.nodes.at(host.node);
  const NodeDeclaration* declaration = node_declaration(state, host.node);
  const bool could = declaration != nullptr && !declaration->fencing.empty();
  const bool asked = node.power || (node.loss && node.loss->attempts + node.loss->readings > 0);
  // Of a replaced machine no device can tell any more.
  if (!could || asked || !holds_vms(state, host) || is_replaced(state, host.node)) return {};
  return "nobody has asked the fence device of " + node_name(state, host.node) +
         " since it went, and VMs may run there: repeat with --force if you stand in front of it "
         "and it is off";
}

// R26: the operator's word is refused against contrary evidence.
std::string order_confirm(ClusterState& state, NodeState& node, const OrderNode& body) {
  const std::string name = node_name(state, body.host.node);
  if (may_be_in_ring(state, body.host)) return name + " is alive in the ring";
  if (node.boot != body.host.boot) return name + " has another boot now: look again";
  if (counts_as_dead(state, node)) return name + " is proven dead already";
  if (std::string no = body.force ? "" : nobody_has_looked(state, body.host); !no.empty())
    return no;
  if (node.loss && node.loss->last_reading == Power::on && !body.force) {
    const bool replaced = is_replaced(state, body.host.node);
    return "the fence device of " + name +
           (replaced ? " said that it was on, before another machine took its place: "
                     : " says that it is on: switch it off, or ") +
           "repeat with --force if you stand in front of it and it is off";
  }
  if (std::string no = body.force ? "" : refuse_confirm(state, body.host.node); !no.empty()) {
    return no;
  }
  prove_dead(state, body.host, DeathCause::operator_word, "an operator confirmed it");
  return {};
}

// Whoever gave the order learns what it does. Gives the refusal on, if there is one.
std::string answer(Entry& entry, std::string refusal, const std::string& effect) {
  if (refusal.empty()) entry.note = effect + ": `clusterctl status` tells how it goes on";
  return refusal;
}

}  // namespace

std::string on(Entry& entry, const OrderNode& body) {
  ClusterState& state = entry.state;
  const auto found = state.nodes.find(body.host.node);
  if (found == state.nodes.end()) return "no such node";
  if (synced_member(state, entry.sender) == nullptr) return "the asked node is not synced";
  const std::string name = node_name(state, body.host.node);
  switch (body.order) {
    case NodeOrderKind::fence:
      return answer(entry, order_fence(state, found->second, body), name + " is to be fenced");
    case NodeOrderKind::confirm_dead:
      return answer(entry, order_confirm(state, found->second, body), name + " counts as dead");
    case NodeOrderKind::cancel_fence:
      return answer(entry, order_cancel_fence(state, found->second, body),
                    "the fence of " + name + " is called off");
    case NodeOrderKind::drain:
    case NodeOrderKind::resume:
      return order_maintenance(entry, body);
  }
  return {};
}

}  // namespace clusterd::apply_detail
