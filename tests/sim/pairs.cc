// The part of SimHypervisor that simulates fault-tolerant VMs, and the checkers of F1 to F3.
//
// As in QEMU, nothing arbitrates between the two copies. A secondary takes over at any
// request, and a primary waits for a secondary that has failed until it is disconnected.
#include <utility>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "tests/sim/checkers.h"
#include "tests/sim/devices.h"
#include "tests/sim/start_faults.h"

namespace clusterd::sim {

using std::chrono::milliseconds;
using std::chrono::seconds;

// ---- the secondary -----------------------------------------------------------------------------

void SimHypervisor::start_secondary(const StartSecondary& request) {
  observer_.on_start_secondary(host_, request);
  const VmId vm = request.vm;
  host_.grants[vm] = request.op;
  const Plan plan = draw_plan();
  const auto reply = [this, vm, op = request.op, session = session_](std::string problem) {
    if (session != session_ || !completed_.insert(op).second) return;
    const PairStatus status = problem.empty() ? PairStatus::listening : PairStatus::failed;
    post(ReportPair{vm, op, status, std::move(problem)});
  };
  env_.on_host(host_, plan.before_hook, [this, request, plan, reply, vm] {
    const bool is_granted = host_.grants.contains(vm) && host_.grants.at(vm) == request.op;
    revoke(vm, request.op);
    const bool lacks_storage = host_.storage_lost || env_.waits_for_storage(host_, vm);
    if (!is_granted || !available_ || plan.fails || lacks_storage ||
        start_fault(env_, vm, host_.id) || host_.active(vm) || host_.incoming.contains(vm)) {
      return reply("QEMU did not start");
    }
    env_.trace.log([&] { return name_of(host_.id) + "      runs a secondary of " + name_of(vm); });
    host_.departed.erase(vm);
    host_.guest_shutdowns.erase(vm);
    host_.incoming[vm] = {
        .op = request.op, .domain = {.devices = devices_of(request.xml, {})}, .is_secondary = true};
    changed(vm, StopCause::none);
    env_.on_host(host_, plan.after_hook, [reply] { reply(""); });
  });
  env_.on_host(host_, request.timeout, [reply] { reply("the secondary did not start in time"); });
}

bool SimHypervisor::crash_secondary(VmId vm) {
  const auto found = host_.incoming.find(vm);
  if (found == host_.incoming.end() || !found->second.is_secondary) return false;
  env_.trace.log([&] { return name_of(host_.id) + "      loses the secondary of " + name_of(vm); });
  host_.incoming.erase(found);
  changed(vm, StopCause::failed);
  return true;
}

bool SimHypervisor::take_over(VmId vm, IncomingMigration& arrival) {
  if (!arrival.is_secondary) return false;
  observer_.on_takeover(host_, vm, arrival);
  if (host_.storage_lost || !arrival.synchronized) return false;
  ++env_.world.takeovers[vm];
  SimDomain& guest = arrival.domain;
  guest.started_by = arrival.op;
  guest.link.reset();
  guest.qemu_hang = SimQemuHang::none;
  if (guest.state != DomainState::crashed) guest.state = DomainState::running;
  return true;
}

// ---- the primary -------------------------------------------------------------------------------

void SimHypervisor::continue_request(const ControlPrimary& request, SimTime delay,
                                     std::function<void(SimDomain&)> step) {
  const VmId vm = request.vm;
  env_.on_host(host_, delay, [this, request, vm, step, number = controls_[vm], session = session_] {
    if (session != session_ || number != controls_[vm]) return;
    if (host_.active(vm)) return step(host_.domains.at(vm));
    if (request.action == PrimaryAction::watch) return;
    post(ReportPair{vm, request.secondary, PairStatus::failed, "QEMU has ended"});
  });
}

void SimHypervisor::control_primary(const ControlPrimary& request) {
  ++controls_[request.vm];
  controlled_[request.vm] = request.secondary;
  const SimTime delay = env_.between(milliseconds(5), milliseconds(200));
  continue_request(request, delay, [this, request](SimDomain& guest) {
    const auto reply = [&](PairStatus status, const char* problem) {
      post(ReportPair{request.vm, request.secondary, status, problem});
    };
    if (request.action == PrimaryAction::watch) {
      if (guest.link && guest.link->holds_output) return watch_primary(request, env_.queue.now());
      return reply(PairStatus::failed, "the primary has no secondary");
    }
    if (guest.qemu_hang != SimQemuHang::none || env_.prng.chance(env_.faults.query_times_out)) {
      return reply(PairStatus::failed, "QEMU does not reply");
    }
    disconnect_primary(request.vm);
    if (request.action == PrimaryAction::disconnect) return reply(PairStatus::disconnected, "");
    connect_primary(request, guest);
  });
}

void SimHypervisor::disconnect_primary(VmId vm) {
  const auto link = std::exchange(host_.domains.at(vm).link, std::nullopt);
  if (!link) return;
  observer_.on_disconnect(host_, vm, *link);
  env_.trace.log([&] { return name_of(host_.id) + "      continues " + name_of(vm) + " alone"; });
  if (IncomingMigration* secondary = env_.world.secondary_at(vm, *link)) secondary->stale = true;
}

void SimHypervisor::connect_primary(const ControlPrimary& request, SimDomain& guest) {
  const VmId vm = request.vm;
  for (const auto& [id, other] : env_.world.hosts()) {
    const SimPairLink link{request.secondary, id};
    const IncomingMigration* secondary = env_.world.secondary_at(vm, link);
    if (secondary == nullptr || secondary->domain.devices != guest.devices) continue;
    if (!available_ || !guest.replicable || guest.state != DomainState::running ||
        host_.migrating_out.contains(vm) || env_.closed_ports.contains(id)) {
      break;
    }
    guest.link = link;
    SimTime time = env_.between(milliseconds(500), seconds(12));
    if (env_.prng.chance(env_.faults.migration_slow))
      time = env_.between(seconds(30), seconds(400));
    if (next_copy_) time = *std::exchange(next_copy_, std::nullopt);
    return watch_primary(request, env_.queue.now() + time);
  }
  post(ReportPair{vm, request.secondary, PairStatus::failed, "cannot connect to the secondary"});
}

bool SimHypervisor::is_link_sound(VmId vm, const SimPairLink& link) {
  const SimHost& other = env_.world.host(link.to);
  return !link.broken && env_.world.secondary_at(vm, link) != nullptr &&
         env_.connected(host_.id, link.to) && !other.storage_lost &&
         !env_.waits_for_storage(other, vm);
}

void SimHypervisor::watch_primary(const ControlPrimary& request, SimTime until, SimTime stalled) {
  constexpr SimTime kInterval = seconds(1);
  constexpr SimTime kCheckpointStall = seconds(7);
  continue_request(request, kInterval, [=, this](SimDomain& guest) {
    const VmId vm = request.vm;
    if (!guest.link) return;  // this is another QEMU process
    if (guest.qemu_hang != SimQemuHang::none) return watch_primary(request, until);
    SimPairLink& link = *guest.link;
    const bool is_sound = is_link_sound(vm, link);
    if (std::exchange(link.stalled, !is_sound) == is_sound && guest_up_) guest_up_(vm);
    const bool is_reset = env_.connected(host_.id, link.to) && !env_.world.secondary_at(vm, link);
    if (is_reset || stalled >= kCheckpointStall || guest.state == DomainState::paused_io_error ||
        guest.state == DomainState::crashed) {
      link.broken = true;
      return post(ReportPair{vm, request.secondary, PairStatus::failed, "a checkpoint has failed"});
    }
    if (!is_sound) return watch_primary(request, until, stalled + kInterval);
    const SimTime now = env_.queue.now();
    if (now < until) {
      if (!link.holds_output && (until - now) / kInterval % 5 == 0) {
        const auto left = static_cast<std::uint64_t>((until - now) / kInterval);
        post(ReportPair{vm, request.secondary, PairStatus::copying, "", {}, {1000 - left, 1000}});
      }
      return watch_primary(request, until);
    }
    if (!link.holds_output && env_.prng.chance(env_.faults.migration_fails)) {
      return watch_primary(request, until, kCheckpointStall);
    }
    link.holds_output = env_.world.secondary_at(vm, link)->synchronized = true;
    post(ReportPair{vm, request.secondary, PairStatus::synchronized, "", {}, {0, 0, 300, 500}});
    // From now on, the end of the primary is not reported.
    watch_primary({vm, request.secondary, PrimaryAction::watch}, now + kCheckpointReportInterval);
  });
}

void SimHypervisor::end_primary(const DispatchMigration& request, std::uint64_t session) {
  const VmId vm = request.vm;
  if (session != session_) return;
  if (request.op < controlled_[vm]) return end_copy(request, session, "the secondary is void");
  ++controls_[vm];
  if (!host_.active(vm) || !available_) return end_copy(request, session, "there is no domain");
  const SimDomain& guest = host_.domains.at(vm);
  if (!guest.link || !guest.link->holds_output || !is_link_sound(vm, *guest.link) ||
      guest.qemu_hang != SimQemuHang::none || env_.prng.chance(env_.faults.migration_fails)) {
    return end_copy(request, session, "the secondary confirms no checkpoint");
  }
  host_.outgoing.erase(vm);
  vanish(vm, StopCause::failed);
  post_later(env_.between(milliseconds(11), milliseconds(50)),
             VmOperationEnded{request.op, vm, Outcome::done, DomainState::absent, ""});
}

// ---- the checkers ------------------------------------------------------------------------------

void Checkers::on_start_secondary(const SimHost& host, const StartSecondary& request) {
  ++activity_.moves;
  const std::string what = "starts a secondary of " + request.name;
  check_may_act(host, what);
  check_once(host, request.op, what);
  check_armed(host, request.op, what);
  const auto require = [&](bool holds, const char* problem) {
    if (!holds) fail("S4", name_of(host.id) + " " + what + problem);
  };
  require(!host.active(request.vm), " beside its primary");
  require(!rules_.barred[request.vm].contains(host.id), " although the VM must not run there");
  require(env_.hypervisors.at(host.id)->facts().qemu_version >= kFaultTolerantQemu,
          " with an old QEMU");
  if (rules_.host_memory == 0 || !rules_.memory.contains(request.vm)) return;
  std::uint64_t needed = 2 * rules_.memory.at(request.vm);
  for (const auto& [vm, domain] : host.domains) {
    const bool counts = domain.started_by != OpId{} && domain.started_by < request.op;
    if (counts && !domain.replicable && rules_.memory.contains(vm)) needed += rules_.memory.at(vm);
  }
  require(needed <= rules_.host_memory, " without enough memory");
}

// Every later view contains what a majority has on disk, so no node may then still take over.
void Checkers::on_disconnect(const SimHost& host, VmId vm, const SimPairLink& link) {
  const DaemonView view = view_of_(host.id);
  if (!view.known || !view.state->vms.contains(vm)) return;
  const Secondary* secondary = synchronized_secondary(view.state->vms.at(vm));
  if (secondary == nullptr || secondary->id != link.secondary) return;
  fail("F2", name_of(host.id) + " continues " + name_of(vm) + " without its valid secondary");
}

void Checkers::on_takeover(const SimHost& host, VmId vm, const IncomingMigration& secondary) {
  const std::string subject = "the secondary of " + name_of(vm) + " on " + name_of(host.id);
  check_alone(host, vm, "takes over", "F1");
  if (!secondary.synchronized) fail("F1", subject + " takes over before it is synchronized");
  if (secondary.stale) fail("F2", subject + " takes over after the guest has run without it");
}

}  // namespace clusterd::sim
