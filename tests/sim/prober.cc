#include "tests/sim/prober.h"

#include <algorithm>
#include <utility>

#include "tests/sim/mirrors.h"

namespace clusterd::sim {

using std::chrono::milliseconds;
using std::chrono::seconds;

void SimProber::connect(Post post) {
  post_ = std::move(post);
  ++session_;
  watches_.clear();
}

void SimProber::disconnect() {
  post_ = nullptr;
  ++session_;
  watches_.clear();
}

SimDomain* SimProber::guest(VmId vm) {
  const auto found = host_.domains.find(vm);
  return found == host_.domains.end() ? nullptr : &found->second;
}

SimProber::Check* SimProber::find_check(VmId vm, std::uint64_t number, const std::string& check) {
  const auto watch = watches_.find(vm);
  if (watch == watches_.end() || watch->second.number != number) return nullptr;
  const auto found = watch->second.checks.find(check);
  return found == watch->second.checks.end() ? nullptr : &found->second;
}

// ---- checks ------------------------------------------------------------------------------------

void SimProber::watch(const WatchGuest& request) {
  Watch watch;
  watch.number = request.watch;
  if (const auto& agent = request.policy.guest_agent) {
    watch.checks[kAgentCheck] = {agent->interval, agent->timeout, false, false, false, false};
  }
  for (const Probe& probe : request.policy.probes) {
    const bool exec = probe.kind == ProbeKind::exec;
    watch.checks[probe.name] = {probe.interval, probe.timeout, exec, false, false, false};
  }
  watches_[request.vm] = std::move(watch);
  changed(request.vm);
}

void SimProber::track_addresses(const TrackGuestAddresses& request) {
  env_.on_host(host_, seconds(1), [this, request, session = session_] {
    if (session != session_ || !watches_.contains(request.vm)) return;
    post_(GuestAddressesChanged{request.vm, request.watch, {"<invalid>", "192.0.2.7"}});
  });
}

void SimProber::unwatch(const UnwatchGuest& request) {
  watches_.erase(request.vm);
}

void SimProber::changed(VmId vm) {
  const auto watch = watches_.find(vm);
  if (watch == watches_.end()) return;
  for (auto& [check, state] : watch->second.checks) {
    if (!state.scheduled)
      schedule_check(vm, check, env_.between(SimTime(0), SimTime(state.interval)));
  }
}

void SimProber::schedule_check(VmId vm, const std::string& check, SimTime delay) {
  Watch& watch = watches_.at(vm);
  watch.checks.at(check).scheduled = true;
  env_.on_host(host_, delay, [this, vm, check, number = watch.number, session = session_] {
    if (session == session_ && find_check(vm, number, check) != nullptr) run_check(vm, check);
  });
}

// The check must exist.
void SimProber::run_check(VmId vm, const std::string& check) {
  Watch& watch = watches_.at(vm);
  Check& state = watch.checks.at(check);
  state.scheduled = false;
  SimDomain* domain = guest(vm);
  if (domain == nullptr || !post_) return;
  if (env_.waits_for_storage(host_, vm)) domain->last_fault = env_.queue.now();
  const bool alive = domain->agent && !domain->hung && domain->state == DomainState::running;
  const bool agent = alive && !domain->agent_dead;
  const auto broken = env_.broken_apps.find(vm);
  const bool recovered = broken == env_.broken_apps.end() || broken->second <= env_.queue.now();
  const bool is_held = domain->link && domain->link->holds_output && domain->link->stalled;
  const bool app = alive && !domain->app_dead && recovered && !is_held &&
                   !env_.waits_for_storage(host_, vm) &&
                   env_.mirrors->guest_io(host_.id, vm) != MirrorIo::waits;
  const bool needs_agent = check == kAgentCheck || state.exec;
  const bool passes = (check == kAgentCheck || app) && (agent || !needs_agent);
  CheckOutcome outcome = passes ? CheckOutcome::passed : CheckOutcome::failed;
  // Activity counters are compared with those of the previous failure, so `busy` needs two.
  const bool silent = needs_agent && alive && !agent;
  if (silent && state.silent) outcome = CheckOutcome::busy;
  state.silent = silent;
  if (!passes) schedule_check(vm, check, SimTime(std::max(state.interval, state.timeout)));
  if (passes && std::exchange(state.pass_reported, true)) return;
  state.pass_reported = passes;
  const SimTime takes =
      passes ? env_.between(milliseconds(1), milliseconds(20)) : SimTime(state.timeout);
  GuestChecked ended{vm, watch.number, check, outcome, passes ? "" : "no response"};
  ended.lacks_agent = state.exec && !agent;
  state.has_passed = state.has_passed || passes;
  if (!state.has_passed) sample_disks(vm);
  env_.on_host(host_, takes, [this, what = std::move(ended), session = session_] {
    if (session != session_ || !post_) return;
    if (find_check(what.vm, what.watch, what.check) != nullptr) post_(what);
  });
}

// A guest uses its disks only while it boots.
void SimProber::sample_disks(VmId vm) {
  const SimDomain& domain = *guest(vm);
  const SimSlowBoot* slow = env_.slow_boot(vm);
  const bool is_active = !domain.agent && !domain.hung && (slow == nullptr || slow->uses_disks);
  const auto requests = static_cast<std::uint64_t>(is_active ? env_.queue.now().count() : 0);
  const GuestDisksSampled sample{vm, watches_.at(vm).number, requests};
  env_.on_host(host_, milliseconds(5), [this, sample, session = session_] {
    if (session == session_ && watches_.contains(sample.vm)) post_(sample);
  });
}

void SimProber::repair(const RepairGuest& request) {
  env_.on_host(host_, env_.between(seconds(1), seconds(5)), [this, request, session = session_] {
    const auto watch = watches_.find(request.vm);
    if (session != session_ || watch == watches_.end() || watch->second.number != request.watch) {
      return;
    }
    SimDomain* domain = guest(request.vm);
    const bool works = domain != nullptr && domain->agent && !domain->hung && !domain->agent_dead;
    if (works) domain->app_dead = false;
    post_(
        GuestRepaired{request.vm, request.watch, works, works ? "" : "the agent does not respond"});
  });
}

void SimProber::run(const RunInGuest& request) {
  env_.on_host(host_, env_.between(seconds(1), seconds(3)), [this, request, session = session_] {
    if (session != session_) return;
    const SimDomain* domain = guest(request.vm);
    const bool works = domain != nullptr && domain->agent && !domain->hung && !domain->agent_dead;
    post_(GuestCommandEnded{request.vm, works, works ? "" : "the agent does not respond"});
  });
}

// ---- faults ------------------------------------------------------------------------------------

void SimProber::set_hung(VmId vm, bool hung) {
  SimDomain* domain = guest(vm);
  if (domain == nullptr) return;
  domain->hung = hung;
  domain->last_fault = env_.queue.now();
  changed(vm);
}

void SimProber::set_agent_dead(VmId vm, bool dead) {
  SimDomain* domain = guest(vm);
  if (domain == nullptr) return;
  domain->agent_dead = dead;
  changed(vm);
}

void SimProber::set_app_dead(VmId vm, bool dead) {
  SimDomain* domain = guest(vm);
  if (domain == nullptr) return;
  domain->app_dead = dead;
  domain->last_fault = env_.queue.now();
  changed(vm);
}

void SimProber::break_app(VmId vm, SimTime until) {
  env_.broken_apps[vm] = until;
  changed(vm);
}

void SimProber::reboot(VmId vm, const std::string& reason) {
  SimDomain* domain = guest(vm);
  if (domain == nullptr) return;
  const OpId start = domain->started_by;
  const std::uint64_t boot = ++domain->boots;
  domain->agent = domain->hung = domain->agent_dead = domain->app_dead = false;
  domain->frozen_from.reset();
  domain->last_fault = env_.queue.now();
  if (post_) post_(GuestRebooted{vm, reason});
  finish_boot(vm, start, boot);
  changed(vm);
}

void SimProber::finish_boot(VmId vm, OpId start, std::uint64_t boot) {
  env_.on_host(host_, env_.between(seconds(5), seconds(20)), [this, vm, start, boot] {
    SimDomain* guest_now = guest(vm);
    if (guest_now == nullptr || guest_now->started_by != start || guest_now->boots != boot) return;
    guest_now->last_fault = env_.queue.now();
    if (env_.slow_boot(vm) != nullptr) return finish_boot(vm, start, boot);
    guest_now->agent = true;
    if (post_) post_(DomainChanged{vm, StopCause::none});  // libvirt reports the agent's connection
    changed(vm);
  });
}

}  // namespace clusterd::sim
