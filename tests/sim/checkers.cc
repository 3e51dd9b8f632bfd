#include "tests/sim/checkers.h"

#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/cluster/fencing/census.h"
#include "clusterd/engine/cluster/watchdog/lease.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/api/names.h"
#include "clusterd/model/state_digest.h"
#include "tests/sim/hypervisor.h"
#include "tests/sim/site_replication.h"

namespace clusterd::sim {
namespace {

// A daemon may act on outdated quorum information for this long, until it has read its socket.
constexpr SimTime kQuorumReportDelay{std::chrono::milliseconds(50)};
// The whole state is hashed only at this interval, because hashing dominates the cost of a run.
constexpr std::uint64_t kDigestEvery = 64;
constexpr std::size_t kMaxDigests = 20000;
// Daemons that have shared a group for this long know of each other, despite any delay.
constexpr SimTime kMutuallyKnownAfter{std::chrono::seconds(10)};
// Flapping links cause repeated fences. The back-off keeps all other cases far below this limit.
constexpr std::size_t kFencesPerMinute = 30;
// After this time, a lost node no longer counts against min_healthy.
constexpr Duration kRecentLoss{600000};
// A fault that is older than this does not justify restarting a guest.
constexpr SimTime kRecentFault{std::chrono::seconds(90)};
using std::chrono::seconds;

}  // namespace

// The text is part of a run's fingerprint.
std::string Activity::str() const {
  return fmt::format(
      "{} starts, {} stops, {} moves, {} fences, {} power changes, {} VMs appeared, {} vanished, "
      "{} daemon exits, {} resource starts, {} resource stops",
      starts, stops, moves, fences, power_changes, appeared, vanished, exits, resource_starts,
      resource_stops);
}

void Checkers::report_to(Checkers& other, std::string prefix) {
  first_ = &other;
  prefix_ = std::move(prefix);
}

void Checkers::fail(std::string rule, std::string detail) {
  if (first_ != this) return first_->fail(std::move(rule), prefix_ + detail);
  env_.trace.log([&] { return "VIOLATION " + rule + ": " + detail; });
  if (!violation_) violation_ = Violation{std::move(rule), std::move(detail)};
}

void Checkers::check_alone(const SimHost& host, VmId vm, const char* when, const char* rule) {
  const auto outside = env_.world.outside.find(vm);
  if (outside != env_.world.outside.end() && outside->second.running) {
    fail("S1", name_of(vm) + " on " + name_of(host.id) + " " + when +
                   " while it runs outside the cluster");
  }
  for (const auto& [id, other] : env_.world.hosts()) {
    if (id == host.id || !other.powered) continue;
    const std::string subject = name_of(vm) + " on " + name_of(host.id) + " " + when;
    if (other.active(vm)) fail(rule, subject + " while it is active on " + name_of(id));
    if (other.revert_permits.contains(vm)) {
      fail("S2", subject + " while a permitted revert is in progress on " + name_of(id));
    }
    const auto starting = other.starting.find(vm);
    const auto grant = other.grants.find(vm);
    if (starting != other.starting.end() && grant != other.grants.end() &&
        starting->second == grant->second) {
      fail("S2", subject + " while a granted start is in progress on " + name_of(id));
    }
  }
}

void Checkers::on_active(const SimHost& host, VmId vm) {
  ++activity_.appeared;
  for (auto& [task, hosts] : migration_hosts_) {
    if (task.first == vm) hosts.insert(host.id);
  }
  check_alone(host, vm, "becomes active", "S1");
  check_disk_whole(host, vm);
}

void Checkers::on_gone(const SimHost&, VmId) {
  ++activity_.vanished;
}

void Checkers::on_power(const SimHost&) {
  ++activity_.power_changes;
}

void Checkers::check_may_act(const SimHost& host, const std::string& what) {
  const DaemonView view = view_of_(host.id);
  const std::string subject = name_of(host.id) + " " + what;
  if (!view.known) {
    fail("S3", subject + " without a daemon");
  } else if (!view.local.quorate || !view.local.active) {
    fail("S3", subject + ", but is " + (view.local.quorate ? "not active" : "not quorate"));
  } else if (!view.reported_quorate && view.reported_for > kQuorumReportDelay) {
    fail("S3", subject + ", but Corosync has reported the loss of quorum");
  }
}

void Checkers::check_once(const SimHost& host, OpId op, const std::string& what) {
  if (dispatched_.emplace(NodeBoot{host.id, host.boot}, op).second) return;
  fail("S2", name_of(host.id) + " " + what + " twice for operation " + op.str());
}

void Checkers::on_start(const SimHost& host, const DispatchStart& request) {
  ++activity_.starts;
  check_may_act(host, "starts " + name_of(request.vm));
  check_alone(host, request.vm, "is started");
  check_once(host, request.op, "starts " + name_of(request.vm));
  check_armed(host, request.op, "starts " + name_of(request.vm));
  check_constraints(host, request.vm, request.op);
  check_current_rules(host, request.vm, host.id);
  check_resources(host, request.vm);
  check_firmware(host, request.vm);
  check_disks_current(host, request);
  check_recovered_disks(host, request);
  check_domain_name(host, request);
  check_ready_snapshots(host.id);
  started_.insert(request.vm);
}

// The limit of a start applies at its position in the log (R6), but a node executes its starts in
// any order. So this start, and each that was logged after it, counts only the earlier ones.
void Checkers::check_memory(const SimHost& host, const std::map<VmId, OpId>& starts, OpId op) {
  if (rules_.host_memory == 0) return;
  for (const auto& [vm, logged] : starts) {
    if (logged < op) continue;
    std::uint64_t needed = 0;
    for (const auto& [other, its] : starts) {
      if (its <= logged && rules_.memory.contains(other)) needed += rules_.memory.at(other);
    }
    const std::uint64_t degraded = may_overcommit_.contains(logged) ? rules_.degraded_memory : 0;
    if (needed <= std::max(rules_.host_memory, degraded)) continue;
    fail("S4", name_of(vm) + " is started on " + name_of(host.id) + " without enough memory");
  }
}

// Manually started VMs are not the cluster's decision and do not count.
void Checkers::check_constraints(const SimHost& host, VmId vm, OpId start) {
  std::map<VmId, OpId> there;
  for (const auto& [id, domain] : host.domains) {
    if (domain.started_by != OpId{}) there[id] = domain.started_by;
  }
  for (const auto& [id, op] : host.starting) {
    const auto grant = host.grants.find(id);
    if (grant != host.grants.end() && grant->second == op) there[id] = op;
  }
  there[vm] = start;
  if (started_.contains(vm) && !rules_.preemptible.contains(vm)) may_overcommit_.insert(start);
  check_memory(host, there, start);
  there.erase(vm);
  const std::string subject = name_of(vm) + " is started on " + name_of(host.id);
  if (const auto barred = rules_.barred.find(vm); barred != rules_.barred.end()) {
    const auto why = barred->second.find(host.id);
    if (why != barred->second.end()) fail("S4", subject + ", which " + why->second);
  }
  const auto conflicts = rules_.anti_affinity.find(vm);
  if (conflicts == rules_.anti_affinity.end()) return;
  for (const VmId conflict : conflicts->second) {
    if (there.count(conflict) != 0) fail("S4", subject + " beside " + name_of(conflict));
  }
}

void Checkers::on_stop(const SimHost& host, const DispatchStop& request) {
  ++activity_.stops;
  if (request.op.epoch == kCleanupEpoch) return;  // the local cleanup of a fenced node (R21)
  check_may_act(host, "stops " + name_of(request.vm));
  check_capture_cancelled(host, request.vm, "stops");
  check_armed(host, request.op, "stops " + name_of(request.vm));
  const bool for_health = request.cause == Cause::unhealthy || request.cause == Cause::io_error;
  if (for_health) check_had_fault(host, request.vm);
  if (request.kill) check_qemu_hung(host, request.vm);
  if (request.cause == Cause::evacuation) check_evacuation_stop(host, request.vm);
}

// A change of the hang may have come too late for the decision.
void Checkers::check_qemu_hung(const SimHost& host, VmId vm) {
  const auto domain = host.domains.find(vm);
  if (domain == host.domains.end() || domain->second.qemu_hang == SimQemuHang::own_fault) return;
  if (env_.queue.now() - domain->second.qemu_hang_since < seconds(30)) return;
  fail("H2", name_of(host.id) + " kills the QEMU of " + name_of(vm) +
                 ", which responds or waits for its storage");
}

void Checkers::on_unblock(const SimHost& host, const UnblockLibvirt& request, bool by_guest) {
  const std::string what = "restarts libvirt because of " + name_of(request.vm);
  check_may_act(host, what);
  const DaemonView view = view_of_(host.id);
  if (!view.known) return;
  if (!view.state->is_armed()) fail("R28", name_of(host.id) + " " + what + " while disarmed");
  if (request.disconnect_agents && !by_guest) {
    fail("H2", name_of(host.id) + " disconnects the agent of the sound " + name_of(request.vm));
  }
  if (!request.kill_qemu) return;
  const auto vm = view.state->vms.find(request.vm);
  const bool managed =
      vm != view.state->vms.end() && desired(vm->second) != DesiredState::unmanaged;
  if (managed && (by_guest || vm->second.restraints.forced_off)) return;
  fail("H2", name_of(host.id) + " kills the QEMU of " + name_of(request.vm) +
                 ", which is unmanaged or not at fault");
}

void Checkers::on_skip_shutdown(const SimHost& host, VmId vm) {
  check_may_act(host, "skips the shutdown of " + name_of(vm));
}

void Checkers::on_resume(const SimHost& host, VmId vm) {
  check_may_act(host, "resumes " + name_of(vm));
  // A node learns only later that an external migration has taken the domain away. libvirt cannot
  // resume a domain that is gone, so such a request has no effect (seed 8435).
  if (host.departed.contains(vm) && !host.domains.contains(vm)) return;
  check_alone(host, vm, "is resumed");
}

void Checkers::on_migrate(const SimHost& host, const DispatchMigration& request) {
  ++activity_.moves;
  const std::string what = "migrates " + name_of(request.vm);
  check_may_act(host, what);
  check_once(host, request.op, what);
  check_armed(host, request.op, what);
  check_constraints(env_.world.host(request.target), request.vm, request.op);
  check_current_rules(host, request.vm, request.target);
  check_cooldown(host, request.vm);
  if (const DaemonView view = view_of_(host.id);
      view.known && view.state->vms.contains(request.vm)) {
    const auto& operation = view.state->vms.at(request.vm).operation;
    // Only a migration that was ordered at feature level 4 or later has this record.
    if (view.state->vms.at(request.vm).definition.cpu) {
      check_guest_cpu(host, request.vm, request.target);
    }
    if (operation) causes_.insert(operation->cause);
    if (operation && operation->cause == Cause::evacuation)
      evacuations_.emplace(request.vm, host.id);
  }
  check_capture_cancelled(host, request.vm, "migrates");
  if (env_.site != nullptr && env_.site->replication(host.id).captures(request.vm)) {
    fail("D7", name_of(host.id) + " " + what + " while it replicates the VM");
  }
}

void Checkers::check_guest_cpu(const SimHost& host, VmId vm, NodeId target) {
  const HostFacts& to = env_.hypervisors.at(target)->facts();
  const std::string what = name_of(host.id) + " migrates " + name_of(vm) + " to " + name_of(target);
  if (env_.hypervisors.at(host.id)->facts().cpu_vendor != to.cpu_vendor) {
    fail("S4", what + ", which has another CPU vendor");
  }
  const auto guest = host.domains.find(vm);
  if (guest != host.domains.end() &&
      !std::ranges::includes(to.cpu_feature_names, guest->second.cpu_features)) {
    fail("S4", what + ", which lacks a CPU feature of the guest");
  }
}

// Uses this node's own history, because migrations in a discarded history are forgotten. A new
// start resets the cooldown, because the VM may have been deleted and declared again.
void Checkers::check_cooldown(const SimHost& host, VmId vm) {
  const DaemonView view = view_of_(host.id);
  if (!view.known || rules_.balance_cooldown == Duration(0)) return;
  std::optional<ClusterTime> last;
  for (const auto& [sequence, event] : view.state->history) {
    if (event.vm != vm) continue;
    const bool restarted =
        event.kind == EventKind::vm_starting || event.kind == EventKind::vm_unexpected;
    if (restarted) last.reset();
    if (event.kind != EventKind::migration_started || event.cause != Cause::balance) continue;
    if (last && event.at - *last < rules_.balance_cooldown) {
      fail("B1", fmt::format("balancing migrates {} again after only {} s", name_of(vm),
                             (event.at - *last).count() / 1000));
    }
    last = event.at;
  }
}

void Checkers::on_migrate_finish(const SimHost& host, const FinishMigration& request) {
  check_resources(host, request.vm);
  check_may_act(host, "finishes the migration of " + name_of(request.vm));
  check_alone(host, request.vm, "is resumed after a migration");
}

void Checkers::on_live_client_blocklisted(const SimHost& host, VmId vm) {
  fail("R34", name_of(vm) + " is blocklisted while it runs on " + name_of(host.id));
}

void Checkers::on_stale_copy(const SimHost& host, VmId vm) {
  fail("R24", name_of(vm) + " is resumed on " + name_of(host.id) +
                  " from a copy that is older than its disks");
}

// A restart for health reasons requires a recent fault. A dead guest agent alone is not enough.
void Checkers::check_had_fault(const SimHost& host, VmId vm) {
  const auto domain = host.domains.find(vm);
  const auto broken = env_.broken_apps.find(vm);
  const bool was_broken =
      broken != env_.broken_apps.end() && env_.queue.now() - broken->second < kRecentFault;
  if (domain == host.domains.end() || was_broken) return;
  const SimDomain& guest = domain->second;
  const bool last_fault =
      guest.last_fault >= SimTime(0) && env_.queue.now() - guest.last_fault < kRecentFault;
  if (guest.qemu_hang != SimQemuHang::none) return;
  const SimSlowBoot* slow = env_.slow_boot(vm);
  if (slow != nullptr && slow->uses_disks && !guest.agent && !guest.hung && guest.boots == 0 &&
      guest.state == DomainState::running && !env_.had_storage_hang) {
    return fail("H1", name_of(host.id) + " interrupts the boot of " + name_of(vm));
  }
  if (last_fault || guest.hung || guest.app_dead || guest.state != DomainState::running) return;
  // The exception is an agent that the policy requires.
  const DaemonView view = view_of_(host.id);
  const auto known = view.state->vms.find(vm);
  const auto policy = resolved(*view.state, known->second);
  const auto& agent = policy->health.guest_agent;
  if (guest.agent_dead && agent && agent->required) return;
  fail("H1", name_of(host.id) + " stops " + name_of(vm) + " as unhealthy, but it had no fault");
}

// R28: a daemon that has applied a disarm executes no operation that was decided after it.
void Checkers::check_armed(const SimHost& host, OpId op, const std::string& what) {
  const DaemonView view = view_of_(host.id);
  if (!view.known || view.state->is_armed()) return;
  if (op.index <= view.state->disarm->index) return;
  fail("R28", name_of(host.id) + " " + what + ", which was decided after a disarm");
}

// Returns whether an operator requested the fence, which overrides the automatic limits.
bool Checkers::is_fence_requested(const SimHost& host, NodeId target) const {
  const DaemonView view = view_of_(host.id);
  if (!view.known) return false;
  const auto node = view.state->nodes.find(target);
  if (node == view.state->nodes.end()) return false;
  return node->second.fence_requested.has_value() ||
         (node->second.loss && node->second.loss->manual == ManualFence::requested);
}

void Checkers::on_power_request(const SimHost& host, const DispatchPower& request) {
  // Power status queries are always allowed (R18).
  if (request.kind == PowerOpKind::power_status) return;
  ++(request.kind == PowerOpKind::fence ? activity_.fences : activity_.power_ons);
  check_may_act(host, "acts on the power of " + name_of(request.target));
  check_once(host, request.op, "acts on the power of " + name_of(request.target));
  if (request.target == host.id) fail("S6", name_of(host.id) + " switches its own power");
  if (is_fence_requested(host, request.target)) return;
  const DaemonView view = view_of_(host.id);
  if (view.known && !view.state->is_armed()) {
    fail("R28", name_of(host.id) + " acts on the power of " + name_of(request.target) +
                    " although it is disarmed");
  }
  if (request.kind == PowerOpKind::fence) check_fence(host, request.target);
}

// Returns a working guest that the fence of a host in the ring would end or start a second time,
// if no operator, setting or announcement has asked for that fence. A guest that is still booting
// may have started after the census.
static std::optional<VmId> guest_lost_by_default(const ClusterState& state, const SimHost& victim) {
  const auto node = state.nodes.find(victim.id);
  if (node == state.nodes.end() || node->second.loss || node->second.announced_exit ||
      state.config.cluster.on_daemon_death == OnDaemonDeath::fence) {
    return std::nullopt;
  }
  const bool receives = std::ranges::any_of(state.sites.plans, [&](const auto& plan) {
    return plan.second.receiving_node == NodeBoot{victim.id, victim.boot};
  });
  const bool rests_on_census = node->second.census && needs_census(state, victim.id);
  if (receives && !rests_on_census) return std::nullopt;  // it is known to be idle (D6)
  for (const auto& [vm, domain] : victim.domains) {
    if (domain.state == DomainState::running && domain.agent && !domain.hung) return vm;
  }
  return victim.departed.empty() ? std::nullopt : std::optional(*victim.departed.begin());
}

void Checkers::check_fence(const SimHost& host, NodeId target) {
  const std::string subject = name_of(host.id) + " fences " + name_of(target);
  const DaemonView victim = view_of_(target);
  const SimTime together = std::min(victim.responsive_for, together_(host.id, target));
  if (victim.known && together > kMutuallyKnownAfter) {
    fail("S6", subject + ", although their daemons are in one group");
  }
  auto& times = fenced_[target];
  times.push_back(env_.queue.now());
  while (times.front() + seconds(60) < env_.queue.now()) times.pop_front();
  if (times.size() > kFencesPerMinute) {
    fail("S6", subject + ": " + std::to_string(times.size()) + " times within a minute");
  }
  check_healthy(host, target);
  const DaemonView view = view_of_(host.id);
  if (const auto vm =
          view.known ? guest_lost_by_default(*view.state, env_.world.host(target)) : std::nullopt) {
    fail("R22", subject + " by default, although " + name_of(*vm) + " works");
  }
}

// A node that has lost many peers at once may itself be the isolated one. The check refers to the
// time when the fence was decided, because more nodes may have been lost since.
void Checkers::check_healthy(const SimHost& host, NodeId target) {
  const DaemonView view = view_of_(host.id);
  if (!view.known) return;
  const auto victim = view.state->nodes.find(target);
  if (victim == view.state->nodes.end() || !victim->second.power) return;
  const PowerOperation& fence = *victim->second.power;
  const auto& nodes = view.state->nodes;
  const auto& satellites = view.state->satellites.nodes;
  const auto lost_satellites = std::ranges::count_if(satellites, [&](const auto& satellite) {
    const auto& loss = nodes.at(satellite.first).loss;
    return loss && !loss->shut_down_cleanly && loss->at <= fence.id.index &&
           satellite.second.suspect;
  });
  if (lost_satellites > std::max<std::ptrdiff_t>(3, std::ssize(satellites) / 10)) {
    fail("S6", fmt::format("{} fences {} although {} satellites are lost", name_of(host.id),
                           name_of(target), lost_satellites));
  }
  const auto lost = std::count_if(nodes.begin(), nodes.end(), [&](const auto& node) {
    const auto& loss = node.second.loss;
    if (satellites.contains(node.first)) return false;
    // Compare log positions too, because cluster time may not have advanced (seed 35209).
    return loss && !loss->cold_start && loss->at <= fence.id.index && loss->since <= fence.since &&
           fence.since - loss->since <= kRecentLoss;
  });
  const std::size_t hosts = env_.world.hosts().size() - satellites.size();
  if (static_cast<std::size_t>(lost) * 100 <= hosts * (100 - rules_.min_healthy_percent)) return;
  fail("S6", fmt::format("{} fences {} although {} of {} nodes were lost recently (min_healthy)",
                         name_of(host.id), name_of(target), lost, hosts));
}

// A boot that is recorded as reset by its watchdog must really have ended, even if it ran no VM.
void Checkers::check_watchdogs(NodeId node, const ClusterState& state) {
  for (const auto& [id, host] : env_.world.hosts()) {
    const auto known = state.nodes.find(id);
    if (!host.powered || known == state.nodes.end()) continue;
    const auto death = known->second.dead.find(host.boot);
    if (death == known->second.dead.end() || death->second.cause != DeathCause::watchdog) continue;
    fail("S2", fmt::format("{} considers {} reset by its watchdog, but it is still running",
                           name_of(node), name_of(id)));
  }
}

// The status may still be "running" if the VM has only just stopped.
void Checkers::on_report(VmId vm, const VmReport& report) {
  const bool waits = report.desired == DesiredState::running && report.state != VmStatus::running;
  if (!waits || report.reason || !env_.world.active_on(vm).empty()) return;
  fail("L2", fmt::format("{} is {} without a reason", name_of(vm), name_of(report.state)));
}

// Detects daemons that react to each other's entries in an endless loop without any external
// effect. The limit allows every node to report every VM several times, and to demote every other
// node as often while the ring is stalled.
void Checkers::check_flood(NodeId node, Run& run, const ClusterState& state) {
  if (env_.queue.now() - run.counts_since > std::chrono::seconds(10)) {
    run.counts_since = env_.queue.now();
    run.entries = 0;
  }
  if (++run.entries <= 500 + 10 * state.nodes.size() * (state.vms.size() + state.nodes.size()))
    return;
  fail("L3", name_of(node) + " has applied " + std::to_string(run.entries) + " entries in 10 s");
}

void Checkers::on_applied(NodeId node, std::uint32_t process, const ClusterState& state) {
  const Position& at = state.position;
  Run& run = runs_[node];
  if (run.process == process && run.last == at) return;  // most deliveries are acknowledgements
  if (run.process == process && at.epoch < run.last.epoch) {
    fail("S7", name_of(node) + " goes back from epoch " + std::to_string(run.last.epoch.value) +
                   " to " + std::to_string(at.epoch.value));
  }
  run.process = process;
  run.last = at;
  // A satellite that returns applies all the entries that it has missed at once.
  if (!state.satellites.nodes.contains(node)) check_flood(node, run, state);
  follow_declared_disks(state);
  const auto where = [&] {
    return name_of(node) + " at " + std::to_string(at.epoch.value) + "." +
           std::to_string(at.index.value);
  };
  // Two partitions may reach the same position. The members' incarnations distinguish them.
  std::uint64_t runs = 0;
  for (const auto& [id, member] : state.view.voters) runs += id.value + member.incarnation.value;
  const auto key = std::tuple(at.epoch, at.index, runs);
  if (chain_at_.try_emplace(key, at.chain).first->second != at.chain) {
    fail("S5", where() + " and another member of the same view have applied different entries");
  }
  check_watchdogs(node, state);
  check_evacuation_targets(state);
  follow_migration_tasks(state);
  if (at.index.value % kDigestEvery != 0) return;
  if (!state.vms.is_consistent()) fail("S5", where() + " has wrong summaries of its VMs");
  const Digest digest = state_digest(state);
  const auto [same, first] = state_of_chain_.emplace(at.chain, digest);
  if (!first && same->second != digest) {
    fail("S5", where() + " and another member have different states after the same entries");
  }
  if (chain_at_.size() > kMaxDigests) chain_at_.erase(chain_at_.begin());
  if (state_of_chain_.size() > kMaxDigests) state_of_chain_.clear();
}

}  // namespace clusterd::sim
