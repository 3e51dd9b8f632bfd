#include "clusterd/engine/report.h"

#include <algorithm>
#include <set>

#include "clusterd/base/overloaded.h"
#include "clusterd/base/text.h"
#include "clusterd/engine/balance.h"
#include "clusterd/engine/cpu_pools.h"
#include "clusterd/engine/downtime.h"
#include "clusterd/engine/eligible_hosts.h"
#include "clusterd/engine/heartbeat.h"
#include "clusterd/engine/lease.h"
#include "clusterd/engine/protection.h"
#include "clusterd/engine/queries.h"
#include "clusterd/engine/report_current.h"
#include "clusterd/engine/report_storage.h"
#include "clusterd/engine/report_vm.h"
#include "clusterd/engine/start_retry.h"
#include "clusterd/engine/unmanaged.h"
#include "clusterd/engine/upgrade.h"

namespace clusterd {
namespace {

// Empty: it is in none.
std::string quarantine_text(const NodeState& node, ClusterTime now) {
  const auto until = quarantined_until(node, now);
  if (!until) return {};
  const auto minutes = ((*until - now).count() + 59999) / 60000;
  return "in quarantine for another " + std::to_string(minutes) +
         (minutes == 1 ? " minute" : " minutes") + ": it went without a goodbye " +
         std::to_string(kUncleanExits) +
         " times within an hour, and gets VMs only when no other node has room";
}

std::string maintenance_text(const ClusterState& state, NodeId id) {
  const auto vms = std::count_if(state.vms.begin(), state.vms.end(), [&](const auto& vm) {
    return std::any_of(vm.second.holders.begin(), vm.second.holders.end(),
                       [&](const auto& holder) { return holder.first.node == id; });
  });
  if (vms == 0) return "it is drained, and empty";
  return "it is drained; " + std::to_string(vms) + (vms == 1 ? " VM is" : " VMs are") +
         " still there: `clusterctl get vms` says why";
}

Word node_word(const ClusterState& state, NodeId id, ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  const Member* member = member_of(state, id);
  if (member != nullptr) {
    if (node.dead.contains(member->boot)) {
      return {"condemned",
              "it was proven dead and is alive: it destroys its VMs, and comes back as a new boot"};
    }
    if (member->boot == BootId{}) return {"joining", "its daemon has said nothing yet"};
    if (node.machine != member->machine) {
      return {"condemned",
              "it is another machine now, and the old one is not proven dead: when that is off, "
              "`clusterctl node confirm-dead " +
                  node.name + "`"};
    }
    if (member->feature_level < state.feature_level) {
      return {"unmanaged", too_old(member->feature_level, state.feature_level) + "; " +
                               without_daemon(state, id)};
    }
    if (member->phase == MemberPhase::joining) return {"joining", "it receives the state"};
    if (member->phase == MemberPhase::demoted) {
      return {"unmanaged", "its daemon does not acknowledge; " + without_daemon(state, id)};
    }
    if (node.departure) return {"left", "its daemon is leaving, its VMs run on"};
    const std::string problem = host_problem(state, id);
    if (!member->inventory_done) {
      return {"joining", problem.empty() ? "its VMs are being counted" : problem};
    }
    if (node.maintenance) return {"maintenance", maintenance_text(state, id)};
    return {"online", problem.empty() ? quarantine_text(node, now) : problem};
  }
  const auto death = node.dead.find(node.boot);
  if (const std::string witness = sign_of_life(state, id);
      !witness.empty() && death != node.dead.end()) {
    return {"condemned", "it was proven dead and lives, " + witness +
                             ": its VMs may run twice, switch it off by hand"};
  }
  if (state.view.ring_only.contains(id)) {
    if (node.departure) {
      const std::string stopped = "its daemon was stopped, " + unmanaged_text(state, id, now);
      if (now < node.departure->deadline || is_at_rest(state, id)) return {"left", stopped};
      return {"unmanaged", stopped +
                               "; start it before Corosync stops there: the host would be "
                               "fenced (leave_grace is over)"};
    }
    return {"unmanaged",
            "its daemon is gone, its host is alive: " + unmanaged_text(state, id, now)};
  }
  if (node.loss) {
    const bool fencing = node.power && node.power->kind == PowerOpKind::fence;
    return {fencing ? "fencing" : "lost", fence_wait(state, id, now)};
  }
  if (node.departure && is_at_rest(state, id)) return {"left", "it was stopped cleanly"};
  if (node.departure) {
    return {
        "left",
        "it was stopped cleanly: unless it is back within leave_grace it is fenced, and its VMs "
        "start elsewhere"};
  }
  if (death != node.dead.end()) {
    return {"dead",
            death->second.detail + (node.power_on_due ? "; it is being switched on again" : "")};
  }
  return {"lost",
          "it was never seen: start Corosync and clusterd there, or take it out of corosync.conf"};
}

std::optional<NodeReport::Watchdog> report_watchdog(const ClusterState& state,
                                                    const NodeState& node) {
  const auto& word = node.watchdog;
  if (!word || (!word->armed && word->problem.empty())) return std::nullopt;
  const std::string& problem = word->problem.empty() ? word->unsafe : word->problem;
  return NodeReport::Watchdog{word->armed, proves_death(state, node), word->device, problem,
                              outlast_wait(state, *word)};
}

// A node that had no answer of this device has lost its way to it: it works.
bool answers_others(const ClusterState& state, const Calibration& device, NodeId reader) {
  return device.reading != Power::unknown && member_of(state, reader) != nullptr;
}

NodeReport report_node(const ClusterState& state, NodeId id, const Capacity& capacity,
                       ClusterTime now) {
  const NodeState& node = state.nodes.at(id);
  const NodeDeclaration* declaration = node_declaration(state, id);
  const Word word = node_word(state, id, now);
  const NodeCapacity room = capacity.of(id);
  NodeReport report;
  report.id = id;
  report.name = node_name(state, id);
  report.capacity = node.facts.total;
  report.state = word.state;
  report.reason = word.reason;
  report.memory_total = room.memory;
  report.memory_used = room.memory_used;
  report.vcpus_total = room.vcpus;
  report.vcpus_used = room.vcpus_used;
  report.degraded = member_of(state, id) != nullptr && room.memory_used > room.memory;
  for (const auto& [vm_id, vm] : state.vms) {
    report.vms += static_cast<std::size_t>(
        std::any_of(vm.holders.begin(), vm.holders.end(), [&](const auto& holder) {
          return holder.first.node == id && is_active(holder.second.state);
        }));
  }
  report.fenceable = can_be_fenced(state, id);
  report.quarantined = quarantined_until(node, now).has_value();
  report.votes = node.facts.votes;
  report.cpu_vendor = node.facts.cpu_vendor;
  report.cpu_model = node.facts.cpu_model;
  report.watchdog = report_watchdog(state, node);
  report.version = node.facts.version;
  if (const Member* member = member_of(state, id)) report.feature_level = member->feature_level;
  report.restart_brake = restart_brake(state, id);
  if (declaration == nullptr) return report;
  report.declared = true;
  report.role = declaration->role;
  report.storages = report_storages(state, node, *declaration);
  for (const auto& level : declaration->fencing) {
    for (const std::string& device : level) {
      NodeReport::Device shown{device, Power::unknown, false, Duration(0), {}};
      const auto found = node.calibration.find(device);
      if (found != node.calibration.end()) {
        shown.reading = found->second.reading;
        shown.calibrated = is_calibrated(node, device, node.boot);
        shown.took = found->second.took;
        for (const auto& [reader, why] : found->second.unheard) {
          const bool missed = answers_others(state, found->second, reader);
          if (missed) shown.unreached_by.push_back(node_name(state, reader));
        }
      }
      report.fence_devices.push_back(shown);
    }
  }
  return report;
}

// Precondition: the VMs are told, all of them and in the order of their ids.
void report_downtimes(const ClusterState& state, Duration detection, ClusterTime now,
                      StatusReport& report) {
  const Downtime downtime(state, detection);
  auto told = report.vms.begin();
  for (const auto& [id, vm] : state.vms) {
    if (const auto policy = resolved(state, vm)) told->rto = policy->rto;
    told->downtime = downtime.predicted(vm, id);
    told->measured_downtime = downtime.measured(id, now);
    ++told;
  }
}

void report_undeclared(const ClusterState& state, StatusReport& report) {
  for (Undeclared& found : undeclared_domains(state)) {
    report.undeclared.push_back({std::move(found.domain.name), found.vm.str(),
                                 node_name(state, found.node), found.domain.size,
                                 std::move(found.domain.os)});
  }
}

// Precondition: the nodes are told, all of them and in the order of their ids.
void report_cpu_pools(const ClusterState& state, StatusReport& report) {
  for (const CpuPool& pool : cpu_pools(state)) {
    for (const NodeId id : pool.nodes) {
      const auto place = std::distance(state.nodes.begin(), state.nodes.find(id));
      report.nodes.at(static_cast<std::size_t>(place)).cpu_pool = pool.name;
    }
  }
}

// Precondition: an operation on its power is open.
std::string power_cause(const ClusterState& state, NodeId id) {
  const NodeState& node = state.nodes.at(id);
  const std::string name = node_name(state, id);
  if (node.power->kind == PowerOpKind::power_on) return name + " was fenced";
  if (node.fence_ordered || (node.loss && node.loss->ordered)) return "an operator fences it";
  const bool missing = node.loss.has_value();
  if (!missing && node.power->kind == PowerOpKind::read_power) return "its devices are checked";
  return !missing && state.view.ring_only.contains(id) ? "the daemon of " + name + " is gone"
                                                       : name + " was lost";
}

void report_operations(const ClusterState& state, StatusReport& report) {
  static constexpr const char* kVmKinds[] = {"start", "stop", "migrate", "take_over", "discard"};
  for (const auto& [id, vm] : state.vms) {
    for (const auto* open : {&vm.operation, &vm.leftover}) {
      if (!*open) continue;
      const VmOperation& operation = **open;
      const std::string executor = node_name(state, operation.executor.node);
      report.operations.push_back({operation.id.str(),
                                   kVmKinds[static_cast<std::size_t>(operation.kind)], vm.name,
                                   executor, executor, operation.since, operation.unknown,
                                   cause_text(state, vm, operation)});
    }
  }
  for (const auto& [id, node] : state.nodes) {
    if (!node.power) continue;
    static constexpr const char* kKinds[] = {"fence", "read_power", "power_on"};
    report.operations.push_back({node.power->id.str(),
                                 kKinds[static_cast<std::size_t>(node.power->kind)], "",
                                 node_name(state, id), node_name(state, node.power->executor.node),
                                 node.power->since, false, power_cause(state, id)});
  }
}

// Guests that reboot by themselves more often than people do it, and how often.
std::map<VmId, std::size_t> reboots_of_late(const ClusterState& state, ClusterTime now) {
  static constexpr Duration kHour{3600000};
  std::map<VmId, std::size_t> times;
  for (auto event = state.history.rbegin(); event != state.history.rend(); ++event) {
    if (event->second.at + kHour <= now) break;
    const bool reboot = event->second.kind == EventKind::vm_rebooted;
    if (reboot && event->second.vm && state.vms.contains(*event->second.vm)) {
      ++times[*event->second.vm];
    }
  }
  std::erase_if(times, [](const auto& counted) { return counted.second < 3; });
  return times;
}

// `down`: names of VMs that wait in vain.
void report_alarms(const ClusterState& state, const std::set<std::string>& down, ClusterTime now,
                   StatusReport& report) {
  const auto shout = [&](const std::string& text) { report.alarms.push_back(text); };
  const auto shout_state = [&](const NodeReport& node) {
    shout("node " + node.name + " is " + node.state + ": " + node.reason);
  };
  // What destroys data comes first.
  for (const NodeReport& node : report.nodes) {
    if (node.state == "condemned") shout_state(node);
  }
  for (const VmReport& vm : report.vms) {
    if (vm.state == "duplicate") shout("VM " + vm.name + ": " + vm.reason);
    const bool undecided = vm.state == "held" && vm.desired != DesiredState::ignored;
    if (undecided) shout("VM " + vm.name + " is held: " + vm.reason);
  }
  if (!state.armed) {
    shout("nothing is started, stopped or fenced: " + disarm_text(state));
  }
  if (state.shut_down) shout("no VM is wanted running: " + shutdown_text(state));
  for (const NodeReport& node : report.nodes) {
    const bool bad = node.state == "unmanaged" || node.state == "lost" || node.state == "fencing";
    if (bad) shout_state(node);
    if (const std::string why = quarantine_text(state.nodes.at(node.id), now); !why.empty()) {
      shout("node " + node.name + " is " + why);
    }
    if (node.degraded) {
      shout("node " + node.name +
            " is in degraded mode: its VMs have more memory together than overcommit.memory "
            "allows");
    }
    const auto& watchdog = node.watchdog;
    if (watchdog && !watchdog->armed) {
      shout("the watchdog of node " + node.name + " is not armed: " + watchdog->problem);
    }
    if (node.declared && node.fence_devices.empty() && !(watchdog && watchdog->counts)) {
      shout("node " + node.name + " has no fence device: its VMs cannot be recovered without you");
    }
  }
  report_storage_alarms(state, report);
  for (const VmReport& vm : report.vms) {
    // Paused: by an I/O error, by its guest's panic, or by somebody who forgot it.
    if (vm.state == "stuck" || vm.state == "failed" || vm.state == "paused") {
      shout("VM " + vm.name + " is " + vm.state + ": " + vm.reason);
    }
    if (down.contains(vm.name)) shout("VM " + vm.name + " should run and does not: " + vm.reason);
    const bool unwell = vm.state == "running" && vm.health == "unhealthy";
    if (unwell) shout("VM " + vm.name + " is unhealthy: " + vm.reason);
  }
  for (const auto& [id, vm] : state.vms) {
    for (const auto& [host, sighting] : vm.holders) {
      if (sighting.state != DomainState::unknown) continue;
      shout("VM " + vm.name + " is blocked by a process on " + node_name(state, host.node) +
            " that libvirt does not manage: run `pgrep -af " + id.str() + "` there");
    }
  }
  for (const auto& [vm, times] : reboots_of_late(state, now)) {
    shout("VM " + state.vms.at(vm).name + ": its guest has rebooted " + std::to_string(times) +
          " times within an hour");
  }
  if (!state.config.cluster.name.empty() && state.config.nodes.empty()) return;
  for (const auto& [id, node] : state.nodes) {
    const bool present = member_of(state, id) != nullptr;
    if (const std::string problem = host_problem(state, id); present && !problem.empty()) {
      shout("node " + node.name + " can start nothing: " + problem);
    }
    for (const auto& [device, calibration] : node.calibration) {
      for (const auto& [reader, why] : calibration.unheard) {
        if (!present || !answers_others(state, calibration, reader)) continue;
        shout(node_name(state, reader) + " cannot reach fence device " + device + " of " +
              node.name + ": " + why);
      }
      if (is_refuted(node, device, node.boot)) {
        shout("fence device " + device + " did not switch " + node.name +
              " off, and said that it had: it proves nothing until its declaration is corrected "
              "or the host boots again");
        continue;
      }
      if (!present || calibration.reading == Power::on) continue;
      shout("fence device " + device + " of " + node.name + " " +
            (calibration.reading == Power::off ? "says off although the host is alive"
                                               : "does not answer: " + calibration.detail));
    }
  }
}

}  // namespace

StatusReport report_status(const ClusterState& state, const LocalView& local, ClusterTime now) {
  StatusReport report;
  report.name = state.name;
  report.uuid = state.cluster.str();
  report.founded = state.cluster != ClusterId{};
  report.quorate = local.quorate;
  report.active = local.active;
  report.epoch = state.position.epoch.value;
  report.armed = state.armed;
  report.wait_for_all = state.view.wait_for_all;
  report.waiting = local.waiting;
  report.config_version = state.config.version.value;
  report.feature_level = state.feature_level;
  report.time = now;
  if (report.waiting.empty() && report.founded) report.waiting = start_brake(state);
  if (const auto id = coordinator(state); id && local.active) {
    report.coordinator = node_name(state, *id);
  }
  for (const auto& [id, member] : state.view.members) {
    report.members.push_back(node_name(state, id));
  }
  const Capacity capacity(state);
  for (const auto& [id, node] : state.nodes) {
    report.nodes.push_back(report_node(state, id, capacity, now));
  }
  report_cpu_pools(state, report);
  Prospects prospects(state, now);
  std::set<std::string> down;
  for (const auto& [id, vm] : state.vms) {
    report.vms.push_back(report_vm(state, id, vm, prospects, now));
    report_copy(local, id, vm, report.vms.back());
    const bool waits = report.vms.back().state == "waiting";
    if (waits && waits_in_vain(state, id, vm, prospects, now)) down.insert(vm.name);
  }
  report_downtimes(state, local.detection, now, report);
  std::sort(report.vms.begin(), report.vms.end(),
            [](const VmReport& a, const VmReport& b) { return a.name < b.name; });
  report_operations(state, report);
  report_alarms(state, down, now, report);
  report.alarms.insert(report.alarms.end(), local.alarms.begin(), local.alarms.end());
  report_undeclared(state, report);
  return report;
}

std::optional<ExplainReport> explain_vm(const ClusterState& state, const LocalView& local,
                                        const std::string& name, ClusterTime now) {
  static constexpr std::size_t kEvents = 20;
  const auto known = vm_by_name(state, name);
  const auto found = known ? state.vms.find(*known) : state.vms.end();
  if (found == state.vms.end()) return std::nullopt;
  const auto& [id, vm] = *found;
  Prospects prospects(state, now);
  ExplainReport report;
  report.vm = report_vm(state, id, vm, prospects, now);
  report_copy(local, id, vm, report.vm);
  mark_if_stale(local, report.vm);
  if (!local.active) {
    report.why.push_back("this node does not follow the cluster now (" + local.waiting +
                         "): what stands here is the last it knew");
  }
  if (!report.vm.reason.empty()) report.why.push_back(report.vm.reason);
  if (!vm.failures.reason.empty() && !report.vm.start_blocked) {
    report.why.push_back("last failure: " + vm.failures.reason);
  }
  if (std::string few = few_hosts(state, Relations(state.config), id); !few.empty()) {
    report.why.push_back(std::move(few));
  }
  if (active_on(vm) && state.config.cluster.balance.mode == BalanceMode::automatic) {
    const std::string no = balance_refusal(state, vm, now);
    if (!no.empty()) report.why.push_back("balancing leaves it where it is for now: " + no);
  }
  for (const auto& [node_id, node] : state.nodes) {
    const auto no = refuses(state, id, node_id, now);
    const bool here = active_on(vm) && active_on(vm)->node == node_id;
    report.nodes.push_back({node_name(state, node_id), here || !no,
                            here ? "it is here"
                            : no ? sentence(*no)
                                 : ""});
    ExplainReport::Candidate& candidate = report.nodes.back();
    candidate.start_error = report_start_error(state, vm, node_id, now);
    if (const auto& failed = candidate.start_error) {
      candidate.fits = false;
      add_to_list(candidate.reason,
                  "the last start failed: " + describe(failed->error, failed->message), "; ");
    }
  }
  for (auto event = state.history.rbegin(); event != state.history.rend(); ++event) {
    if (event->second.vm != id) continue;
    report.history.push_back(event->second);
    if (report.history.size() == kEvents) break;
  }
  std::reverse(report.history.begin(), report.history.end());
  return report;
}

}  // namespace clusterd
