#include "tests/sim/hypervisor.h"

#include <utility>

#include "tests/sim/start_faults.h"

namespace clusterd::sim {

using std::chrono::milliseconds;
using std::chrono::seconds;

// ---- connection --------------------------------------------------------------------------------

void SimHypervisor::connect(Post post) {
  post_ = std::move(post);
  ++session_;
  answered_.clear();
  host_.grants.clear();
  if (!available_) return;
  post_later(env_.between(milliseconds(5), milliseconds(50)), HypervisorConnection{true, ""});
}

void SimHypervisor::disconnect() {
  post_ = nullptr;
  ++session_;
}

void SimHypervisor::set_available(bool available) {
  if (available_ == available) return;
  available_ = available;
  post_later(milliseconds(20),
             HypervisorConnection{available, available ? "" : "libvirtd does not answer"});
}

void SimHypervisor::post(Event event) {
  auto* ended = std::get_if<VmOperationEnded>(&event);
  if (ended != nullptr && ended->state == DomainState::absent) {
    ended->external = external_migration(ended->vm);
  }
  if (post_) post_(std::move(event));
}

void SimHypervisor::post_later(SimTime delay, Event event) {
  env_.on_host(host_, delay, [this, session = session_, what = std::move(event)] {
    if (session == session_) post(what);
  });
}

// As the adapter: nothing was done, but who cannot look cannot say so.
void SimHypervisor::not_reached(OpId op, VmId vm) {
  post_later(seconds(5), VmOperationEnded{op, vm, Outcome::unknown, DomainState::absent,
                                          "libvirtd does not answer"});
}

// ---- start -------------------------------------------------------------------------------------

void SimHypervisor::hang_next_start(SimTime before_hook, SimTime after_hook) {
  next_plan_ = Plan{before_hook, after_hook, false};
}

SimHypervisor::Plan SimHypervisor::draw_plan() {
  Plan plan{env_.between(milliseconds(10), milliseconds(150)),
            env_.between(milliseconds(50), milliseconds(800)), false};
  if (env_.prng.chance(env_.faults.start_hangs)) {
    SimTime& side = env_.prng.chance(500) ? plan.before_hook : plan.after_hook;
    side = env_.between(seconds(20), seconds(200));
  }
  plan.fails = env_.prng.chance(env_.faults.start_fails);
  if (failing_starts_ > 0) {
    --failing_starts_;
    plan.fails = true;
  }
  if (next_plan_) plan = *std::exchange(next_plan_, std::nullopt);
  return plan;
}

void SimHypervisor::start(const DispatchStart& order) {
  observer_.on_start(host_, order);
  env_.trace.say([&] {
    return name_of(host_.id) + "      start " + name_of(order.vm) + " op " + order.op.str();
  });
  host_.departed.erase(order.vm);
  host_.grants[order.vm] = order.op;
  host_.starting[order.vm] = order.op;
  const Plan plan = draw_plan();
  env_.on_host(host_, plan.before_hook,
               [this, order, plan, session = session_] { pass_hook(order, plan, session); });
  env_.on_host(host_, order.timeout, [this, order, session = session_] {
    if (session != session_ || !answered_.insert(order.op).second) return;
    end(order, Outcome::unknown, DomainState::absent, "libvirt did not answer in time");
  });
}

void SimHypervisor::pass_hook(const DispatchStart& order, const Plan& plan,
                              std::uint64_t session) {
  const auto under_way = host_.starting.find(order.vm);
  if (under_way != host_.starting.end() && under_way->second == order.op) {
    host_.starting.erase(under_way);
  }
  const auto grant = host_.grants.find(order.vm);
  const bool granted = grant != host_.grants.end() && grant->second == order.op;
  const std::optional<StartError> fault = start_fault(env_, order.vm, host_.id);
  const bool fails = plan.fails || fault;
  const bool starts =
      granted && !fails && !host_.active(order.vm) && host_.arriving.count(order.vm) == 0;
  if (starts) appear(order.vm, order.op);
  env_.on_host(host_, plan.after_hook, [this, order, starts, fault, session] {
    if (session != session_ || !answered_.insert(order.op).second) return;
    if (!available_) {
      end(order, Outcome::unknown, DomainState::absent, "the connection to libvirt was lost",
          StartError::libvirt_unavailable);
      return;
    }
    if (starts) {
      if (host_.grants[order.vm] == order.op) host_.grants.erase(order.vm);
      end(order, Outcome::done, observe(order.vm).state, "");
      return;
    }
    // Revoked, then looked: what is there now was there before.
    revoke(order.vm, order.op);
    const DomainState state = observe(order.vm).state;
    const Outcome outcome =
        state == DomainState::absent ? Outcome::failed_without_effect : Outcome::unknown;
    end(order, outcome, state, "QEMU did not start", fault.value_or(StartError::unrecognized));
  });
}

void SimHypervisor::end(const DispatchStart& order, Outcome outcome, DomainState state,
                        std::string detail, StartError error) {
  if (outcome == Outcome::done && state == DomainState::absent) {
    // It came up and is gone already; the event about it tells the rest.
    state = DomainState::running;
  }
  post(VmOperationEnded{order.op, order.vm, outcome, state, std::move(detail), {}, error});
}

void SimHypervisor::appear(VmId vm, OpId op) {
  env_.trace.say([&] { return name_of(host_.id) + "      active " + name_of(vm); });
  host_.departed.erase(vm);
  env_.world.domain_active(host_, vm, SimDomain{.started_by = op});
  changed(vm, StopCause::none);
  if (host_.storage_lost) env_.on_host(host_, seconds(1), [this, vm] { miss_disk(vm); });
  come_up(vm);
}

// The guest boots, here from now on.
void SimHypervisor::come_up(VmId vm) {
  const SimDomain now = host_.domains.at(vm);
  env_.on_host(host_, env_.between(seconds(5), seconds(20)), [this, vm, now] {
    const auto domain = host_.domains.find(vm);
    if (domain == host_.domains.end() || domain->second.started_by != now.started_by) return;
    if (domain->second.boots != now.boots) return;  // it has rebooted since
    domain->second.agent = true;
    changed(vm, StopCause::none);
    if (guest_up_) guest_up_(vm);
  });
}

void SimHypervisor::set_domain_state(VmId vm, DomainState state) {
  const auto domain = host_.domains.find(vm);
  if (domain == host_.domains.end()) return;
  SimDomain& guest = domain->second;
  const bool disk_fails = state == DomainState::paused_io_error;
  if (disk_fails || guest.state == DomainState::paused_io_error) guest.troubled = env_.queue.now();
  guest.state = state;
  changed(vm, StopCause::none);
}

void SimHypervisor::miss_disk(VmId vm) {
  const auto domain = host_.domains.find(vm);
  const bool writes = domain != host_.domains.end() && domain->second.state == DomainState::running;
  if (host_.storage_lost && writes) set_domain_state(vm, DomainState::paused_io_error);
}

void SimHypervisor::set_storage(bool reached) {
  host_.storage_lost = !reached;
  for (const auto& [vm, domain] : host_.domains) miss_disk(vm);
}

void SimHypervisor::resume(const ResumeGuest& order) {
  observer_.on_resume(host_, order.vm);
  if (!available_) return post_later(seconds(5), GuestResumed{order.vm});
  env_.on_host(host_, env_.between(milliseconds(5), milliseconds(50)), [this, vm = order.vm] {
    const auto domain = host_.domains.find(vm);
    const bool waits =
        domain != host_.domains.end() && domain->second.state == DomainState::paused_io_error;
    if (waits && !host_.storage_lost) set_domain_state(vm, DomainState::running);
  });
  post_later(env_.between(milliseconds(60), milliseconds(90)), GuestResumed{order.vm});
}

bool SimHypervisor::start_by_hand(VmId vm, Hook hook) {
  if (!host_.powered || host_.active(vm) || host_.arriving.count(vm) != 0) return false;
  // A grant names an operation, and what is started by hand belongs to none.
  if (hook == Hook::asked && host_.guarded.count(vm) != 0) return false;
  appear(vm, OpId{});
  return true;
}

// ---- stop --------------------------------------------------------------------------------------

void SimHypervisor::stop(const DispatchStop& order) {
  observer_.on_stop(host_, order);
  env_.trace.say([&] {
    return name_of(host_.id) + "      stop " + name_of(order.vm) + " op " + order.op.str();
  });
  if (!available_) return not_reached(order.op, order.vm);
  const SimTime dumped = dump_memory(order);
  const bool obeys = env_.prng.chance(700);
  SimTime delay = env_.between(milliseconds(200), seconds(4));
  if (order.shutdown_timeout == Duration(0)) {
    delay = env_.between(milliseconds(20), milliseconds(300));
  } else if (!obeys || delay > SimTime(order.shutdown_timeout)) {
    delay = SimTime(order.shutdown_timeout) + env_.between(milliseconds(20), milliseconds(300));
  }
  const bool hangs = stop_hangs_ || env_.prng.chance(env_.faults.stop_hangs);
  if (hangs) {
    const SimTime deadline =
        dumped + SimTime(order.shutdown_timeout) + SimTime(order.destroy_timeout);
    post_later(deadline, VmOperationEnded{order.op, order.vm, Outcome::unknown,
                                          DomainState::shutting_down, "destroy did not return"});
    if (!stop_hangs_) {
      env_.on_host(host_, deadline + env_.between(seconds(1), seconds(60)), [this, vm = order.vm] {
        host_.grants.erase(vm);
        host_.arriving.erase(vm);
        vanish(vm, StopCause::destroyed);
      });
    }
    return;
  }
  env_.on_host(host_, dumped + delay,
               [this, order, session = session_] { finish_stop(order, session); });
}

// Halts the guest for as long as this says.
SimTime SimHypervisor::dump_memory(const DispatchStop& order) {
  const auto domain = host_.domains.find(order.vm);
  const bool runs = domain != host_.domains.end() && domain->second.state == DomainState::running;
  if (!runs || !order.findings || order.findings->memory_dump == Duration(0)) return SimTime(0);
  const SimTime took = env_.between(SimTime(0), SimTime(order.findings->memory_dump));
  set_domain_state(order.vm, DomainState::paused);
  env_.on_host(host_, took, [this, vm = order.vm] {
    const auto halted = host_.domains.find(vm);
    if (halted == host_.domains.end() || halted->second.state != DomainState::paused) return;
    set_domain_state(vm, DomainState::running);
  });
  return took;
}

// The grant of a newer operation stays.
void SimHypervisor::revoke(VmId vm, OpId op) {
  const auto grant = host_.grants.find(vm);
  if (grant != host_.grants.end() && grant->second <= op) host_.grants.erase(grant);
}

void SimHypervisor::finish_stop(const DispatchStop& order, std::uint64_t session) {
  revoke(order.vm, order.op);
  host_.arriving.erase(order.vm);
  vanish(order.vm, StopCause::destroyed);
  if (session != session_) return;
  post_later(env_.between(milliseconds(1), milliseconds(20)),
             VmOperationEnded{order.op, order.vm, Outcome::done, DomainState::absent, ""});
}

void SimHypervisor::vanish(VmId vm, StopCause cause) {
  if (!host_.active(vm)) return;
  env_.trace.say([&] { return name_of(host_.id) + "      gone " + name_of(vm); });
  if (host_.migrating_out.erase(vm) != 0) host_.departed.insert(vm);  // by the hook
  env_.world.domain_gone(host_, vm);
  changed(vm, cause);
}

void SimHypervisor::changed(VmId vm, StopCause cause) {
  if (!available_) return;
  post_later(env_.between(milliseconds(1), milliseconds(10)), DomainChanged{vm, cause});
}

// ---- looks -------------------------------------------------------------------------------------

DomainObservation SimHypervisor::observe(VmId vm) const {
  DomainObservation seen;
  seen.vm = vm;
  seen.external = external_migration(vm);
  const auto domain = host_.domains.find(vm);
  if (const auto comes = host_.arriving.find(vm); comes != host_.arriving.end()) {
    seen.state = comes->second.complete ? DomainState::paused : DomainState::paused_incoming;
  }
  if (domain == host_.domains.end()) return seen;
  seen.state = domain->second.state;
  seen.agent = domain->second.agent;
  if (domain->second.started_by != OpId{}) seen.started_by = domain->second.started_by;
  return seen;
}

// What is seen is true at some moment between the question and the answer.
void SimHypervisor::answer_look(VmId vm, std::uint64_t look, bool describe) {
  if (!available_ || env_.prng.chance(env_.faults.look_silent)) {
    post_later(seconds(5), LookedUp{vm, look, std::nullopt});
    return;
  }
  env_.on_host(host_, env_.between(milliseconds(0), milliseconds(5)),
               [this, vm, look, describe, session = session_] {
                 if (session != session_) return;
                 DomainObservation seen = observe(vm);
                 if (describe && seen.state != DomainState::absent) seen.undeclared = label(vm);
                 post_later(look_delay_ + env_.between(milliseconds(0), milliseconds(20)),
                            LookedUp{vm, look, std::move(seen)});
               });
}

void SimHypervisor::revoke_and_look(const RevokeAndLook& order) {
  // A create call that has not reached its hook finds no grant there any more, and a guest that has
  // not left stays.
  revoke(order.vm, order.op);
  host_.leaving.erase(order.vm);
  if (available_) abort_external_migration(order.vm);
  if (order.leaves && available_) go_on(order.vm);
  answer_look(order.vm, order.look, false);
}

void SimHypervisor::look_up(const LookUp& order) {
  answer_look(order.vm, order.look, order.describe);
}

void SimHypervisor::list(const ListDomains& order) {
  if (!available_ || env_.prng.chance(env_.faults.look_silent)) {
    post_later(seconds(5), DomainsListed{order.look, false, {}, {}});
    return;
  }
  env_.on_host(host_, env_.between(milliseconds(1), milliseconds(20)),
               [this, order, session = session_] {
                 if (session != session_) return;
                 DomainsListed listed{order.look, true, {}, facts_};
                 std::set<VmId> wanted = order.known;
                 wanted.insert(host_.guarded.begin(), host_.guarded.end());
                 for (const VmId vm : wanted) listed.domains.push_back(observe(vm));
                 for (const auto& [vm, domain] : host_.domains) {
                   if (!order.known.contains(vm)) listed.facts.undeclared.emplace(vm, label(vm));
                 }
                 post_later(env_.between(milliseconds(1), milliseconds(40)), std::move(listed));
               });
}

Status SimHypervisor::protect(VmId vm) {
  host_.guarded.insert(vm);
  return ok_status();
}

}  // namespace clusterd::sim
