// The guests of this node: which are watched, what is thought of them, and the one repair that may
// be tried before the cluster acts.
#include <algorithm>

#include "clusterd/engine/controller_impl.h"
#include "clusterd/engine/io_errors.h"
#include "clusterd/engine/probe_exclusions.h"

namespace clusterd {
namespace {

// After so long in health an earlier repair is forgotten: the next trouble may be repaired again.
constexpr Duration kForgiven{600000};

}  // namespace

void Controller::Impl::on(const GuestChecked& event) {
  const auto found = watches.find(event.vm);
  if (found == watches.end() || found->second.number != event.watch) return;
  note_check(found->second, event);
}

void Controller::Impl::on(const GuestRepaired& event) {
  const auto found = watches.find(event.vm);
  if (found == watches.end() || found->second.number != event.watch) return;
  GuestWatch& watch = found->second;
  if (watch.repair != Repair::running) return;
  watch.repair = Repair::tried;
  log("the repair of " + watch.name + (event.ok ? " ended well" : " failed") +
      (event.detail.empty() ? "" : ": " + event.detail));
  // What was wrong may be wrong no more: it is found wrong as often as before, or not.
  for (auto& [name, memory] : watch.checks) memory.failures = 0;
}

void Controller::Impl::on(const GuestRebooted& event) {
  const auto found = watches.find(event.vm);
  if (found == watches.end()) return;
  // Under another number: what is asked now says nothing about the guest that comes.
  GuestWatch& watch = found->second;
  watch.number = next_watch++;
  note_reboot(watch, now);
  std::string& why = rebooted[event.vm];
  if (!event.reason.empty()) why = event.reason;
  effects.push_back(WatchGuest{event.vm, watch.name, watch.number, watch.policy});
}

// Watched is what runs here, is wanted to run, and has no operation open; a stop for bad health
// is none until it is carried out, as the guest may be well again.
void Controller::Impl::watch_guests() {
  if (!synced_here()) return;
  if (!news && (!watch_due || now < *watch_due)) {
    if (watch_due) wake_at(*watch_due);
    return;
  }
  watch_due.reset();
  const auto first_effect = static_cast<std::ptrdiff_t>(effects.size());
  auto next = watches.begin();  // both are in the order of their ids
  const auto unwatch = [&] {
    effects.push_back(UnwatchGuest{next->first});
    next = watches.erase(next);
  };
  for (const ReplicaIndex::Vm& vm : indexed().vms) {
    if (vm.health == nullptr || !is_watched(vm)) continue;
    while (next != watches.end() && next->first < vm.id) unwatch();
    if (next == watches.end() || next->first != vm.id) {
      begin_watch(vm.id, *vm.state, *vm.health, *vm.health);
    } else if (const HealthPolicy& before = (next++)->second.policy; before != *vm.health) {
      begin_watch(vm.id, *vm.state, *vm.health, HealthPolicy(before));
    }
  }
  while (next != watches.end()) unwatch();
  if (!watches.empty()) {
    ExcludeFromProbes hosts = hosts_excluded_from_probes(state.config);
    if (hosts != probe_exclusions) {
      probe_exclusions = hosts;
      effects.insert(effects.begin() + first_effect, std::move(hosts));  // before any WatchGuest
    }
  }
  for (auto& [id, watch] : watches) judge_guest(id, watch);
  resume_guests();
}

// Precondition: this host holds it.
bool Controller::Impl::is_watched(const ReplicaIndex::Vm& vm) const {
  const auto look = seen.find(vm.id);
  const bool runs = look != seen.end() && vm.held->state == DomainState::running &&
                    look->second.state == DomainState::running;
  const auto& operation = vm.state->operation;
  const bool to_stop = operation && operation->kind == VmOpKind::stop &&
                       operation->cause == Cause::unhealthy &&
                       !vm_operations.contains(operation->id);
  const bool busy = operation && !to_stop;
  return runs && !busy && desired(*vm.state) == DesiredState::running;
}

// `before`: the policy under which the checks of this guest have answered until now.
void Controller::Impl::begin_watch(const VmId& id, const VmState& vm, const HealthPolicy& policy,
                                   const HealthPolicy& before) {
  const Sighting& known = vm.holders.at(self_host());
  GuestWatch& watch = watches[id];
  watch = GuestWatch{};
  watch.number = next_watch++;
  watch.name = vm.name;
  watch.policy = policy;
  watch.since = now;
  watch.verdict = watch.inherited = Verdict{known.health, known.health_reason};
  for (const std::string& name : known.answered) {
    if (same_check(name, before, policy)) watch.checks[name].answered = true;
  }
  effects.push_back(WatchGuest{id, vm.name, watch.number, policy});
}

// Asked once more when it is to be stopped for how it is: why it need not be; empty: it must. Who
// is not watched any more is not judged.
std::string Controller::Impl::recovered(const VmId& id, Cause cause) const {
  const DomainState look = seen.at(id).state;
  if (cause == Cause::io_error) {
    return look == DomainState::paused_io_error ? "" : "its disk is back";
  }
  const auto watch = watches.find(id);
  const bool unwell = look == DomainState::crashed ||
                      (watch != watches.end() && watch->second.verdict.health == Health::unhealthy);
  return unwell ? "" : "its guest is healthy again";
}

// Precondition: it is being stopped for them.
Findings Controller::Impl::findings(const VmId& id, const VmState& vm) const {
  const Seen& look = seen.at(id);
  Findings found{vm.name, pause_reason(look.state), {}, false};
  const auto watch = watches.find(id);
  if (watch == watches.end()) return found;
  const auto agent = watch->second.checks.find(kAgentCheck);
  found.agent = agent == watch->second.checks.end() ? look.agent : agent->second.failures == 0;
  if (found.verdict.empty()) found.verdict = watch->second.verdict.reason;
  found.checks = failing_checks(watch->second);
  // Of who has only lost its disk the memory tells nothing.
  if (vm.operation->cause == Cause::unhealthy) {
    found.memory_dump = watch->second.policy.memory_dump;
  }
  return found;
}

void Controller::Impl::on(const GuestResumed& event) {
  const auto waits = diskless.find(event.vm);
  if (waits == diskless.end()) return;
  waits->second.told = false;
}

bool Controller::Impl::is_resumed(const VmState& vm) const {
  return vm.holders.size() == 1 && !vm.operation && desired(vm) == DesiredState::running &&
         on_io_error(state, vm) != OnIoError::alert;
}

void Controller::Impl::resume(const VmId& id, WaitsForDisk& waits) {
  if (waits.told) return;
  waits.told = true;
  effects.push_back(ResumeGuest{id});
}

// What took the disk away may have held up the cluster, too, and both are back at once: whoever is
// to be stopped for its disk is told to go on once more, and given a moment.
bool Controller::Impl::had_last_chance(const VmId& id, const VmState& vm) {
  constexpr Duration kMoment{2000};
  WaitsForDisk& waits = diskless[id];
  if (!waits.last_chance) {
    waits.last_chance = now;
    if (vm.holders.size() == 1) resume(id, waits);
  }
  const Instant over = *waits.last_chance + kMoment;
  if (now < over) {
    wake_at(over);
    return false;
  }
  waits.last_chance.reset();
  return true;
}

// QEMU repeats the request that failed, and pauses the guest anew if it fails again: nothing else
// tells that a disk is back.
void Controller::Impl::resume_guests() {
  const bool free = may_act() && state.armed && !lease_is_over();
  for (const auto& [id, vm, held, health, awaited] : indexed().vms) {
    const auto look = held != nullptr ? seen.find(id) : seen.end();
    if (look == seen.end() || look->second.state != DomainState::paused_io_error) continue;
    if (!is_resumed(*vm)) continue;
    WaitsForDisk& waits = diskless[id];
    if (waits.told) continue;
    const bool anew = waits.pause == Duration(0) || now - waits.next > kResumeMost;
    if (anew) waits = WaitsForDisk{now + kResumeFirst, kResumeFirst, false, {}};
    waits.last_chance.reset();
    if (free && now >= waits.next) {
      waits.pause = std::min(waits.pause * 2, kResumeMost);
      waits.next = now + waits.pause;
      resume(id, waits);
    }
    const Instant again = std::max(waits.next, now + Duration(1000));
    watch_due = std::min(watch_due.value_or(again), again);
    wake_at(again);
  }
  std::erase_if(diskless, [&](const auto& one) {
    return !one.second.told && !state.vms.contains(one.first);
  });
}

void Controller::Impl::judge_guest(const VmId& id, GuestWatch& watch) {
  const Judgement judgement = clusterd::judge(watch, now);
  if (judgement.next) {
    watch_due = std::min(watch_due.value_or(*judgement.next), *judgement.next);
    wake_at(*judgement.next);
  }
  Verdict verdict = judgement.verdict;
  if (const auto why = rebooted.find(id); why != rebooted.end()) {
    if (verdict.health == Health::booting) {
      verdict.reason = why->second;
    } else {
      rebooted.erase(why);
    }
  }
  if (verdict.health == Health::unhealthy && !watch.policy.repair.empty() && may_act() &&
      state.armed) {
    if (watch.repair == Repair::untried) {
      watch.repair = Repair::running;
      log("the guest of " + watch.name + " is repaired: " + verdict.reason);
      effects.push_back(RepairGuest{id, watch.number});
    }
    if (watch.repair == Repair::running) {
      verdict = Verdict{Health::suspect, "its repair is under way: " + verdict.reason};
    }
  }
  if (verdict.health != Health::healthy) {
    watch.healthy_since = now;
  } else if (watch.repair == Repair::tried && now - watch.healthy_since >= kForgiven) {
    watch.repair = Repair::untried;
  }
  if (verdict == watch.verdict) return;
  news = news || verdict.health != watch.verdict.health;
  watch.verdict = std::move(verdict);
}

}  // namespace clusterd
