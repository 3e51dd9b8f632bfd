// SimHypervisor: live migration from libvirt to libvirt, and what the network does to it.
//
// The guest runs at the source until all of its memory has come; then it stands still on both
// hosts, and the source's libvirt destroys its own as soon as it hears that the copy is complete.
// If it does not hear it (finish_lost) the source goes on, and a complete copy waits at the target
// that gets older every moment. If it dies before it hears it (left_between) its successor lets the
// guest stand still. Source: libvirt 9.0, qemu_migration.c and qemuProcessRecoverMigrationOut().
#include <utility>

#include "tests/sim/hypervisor.h"

namespace clusterd::sim {

using std::chrono::milliseconds;
using std::chrono::seconds;

Status SimHypervisor::admit(const AdmitMigration& order) {
  host_.grants[order.vm] = order.op;
  return ok_status();
}

void SimHypervisor::migrate(const DispatchMigration& order) {
  observer_.on_migrate(host_, order);
  env_.trace.say([&] {
    return name_of(host_.id) + "      migrates " + name_of(order.vm) + " to " +
           name_of(order.target);
  });
  host_.leaving[order.vm] = order.op;
  env_.on_host(host_, env_.between(milliseconds(20), milliseconds(200)),
               [this, order, session = session_] { copy(order, session); });
}

// What the source's call says in the end, if the daemon that asked is still there.
void SimHypervisor::end_copy(const DispatchMigration& order, std::uint64_t session,
                             std::string why) {
  const auto job = host_.leaving.find(order.vm);
  if (job != host_.leaving.end() && job->second == order.op) host_.leaving.erase(job);
  if (session != session_) return;
  const DomainState state = observe(order.vm).state;
  const bool lost = !available_;
  const Outcome outcome = lost ? Outcome::unknown : Outcome::failed_without_effect;
  post_later(env_.between(milliseconds(1), milliseconds(30)),
             VmOperationEnded{order.op, order.vm, outcome, state, std::move(why)});
}

void SimHypervisor::copy(const DispatchMigration& order, std::uint64_t session) {
  if (!host_.active(order.vm)) return end_copy(order, session, "there is no such domain");
  if (host_.leaving.count(order.vm) == 0) return end_copy(order, session, "it was cancelled");
  if (host_.migrating_out.contains(order.vm)) {
    return end_copy(order, session, "another migration is in progress");
  }
  SimHypervisor& target = *env_.hypervisors.at(order.target);
  if (!env_.connected(host_.id, order.target) || !target.available_) {
    env_.on_host(host_, env_.between(seconds(1), seconds(5)), [this, order, session] {
      end_copy(order, session, "no route to the target's libvirt");
    });
    return;
  }
  const auto grant = target.host_.grants.find(order.vm);
  const bool granted = grant != target.host_.grants.end() && grant->second == order.op;
  const bool taken = target.host_.active(order.vm) || target.host_.arriving.count(order.vm) != 0;
  if (!granted || taken) return end_copy(order, session, "the target's hook refused it");
  target.host_.departed.erase(order.vm);
  target.host_.arriving[order.vm] = SimArrival{order.op, host_.domains.at(order.vm)};
  target.watch_arrival(order.vm, order.op, host_.id);
  SimTime time = env_.between(milliseconds(500), seconds(12));
  if (env_.prng.chance(env_.faults.migration_slow)) time = env_.between(seconds(30), seconds(400));
  if (next_copy_) time = *std::exchange(next_copy_, std::nullopt);
  copies_[order.op] = {order, session};
  env_.on_host(host_, time, [this, order, session] { hand_over(order, session); });
}

// An incoming guest whose source is silent is given up by libvirt's keepalive.
void SimHypervisor::watch_arrival(VmId vm, OpId op, NodeId from) {
  env_.on_host(host_, env_.between(seconds(5), seconds(28)), [this, vm, op, from] {
    const auto comes = host_.arriving.find(vm);
    if (comes == host_.arriving.end() || comes->second.op != op || comes->second.complete) return;
    const SimHost& source = env_.world.host(from);
    const auto job = source.leaving.find(vm);
    const bool alive = source.powered && env_.connected(host_.id, from) &&
                       job != source.leaving.end() && job->second == op;
    if (alive) return watch_arrival(vm, op, from);
    host_.arriving.erase(comes);
    changed(vm, StopCause::none);
  });
}

void SimHypervisor::hand_over(const DispatchMigration& order, std::uint64_t session) {
  if (copies_.erase(order.op) == 0) return;  // it was cancelled, and has ended
  SimHypervisor& target = *env_.hypervisors.at(order.target);
  const auto comes = target.host_.arriving.find(order.vm);
  const bool there = comes != target.host_.arriving.end() && comes->second.op == order.op;
  const auto job = host_.leaving.find(order.vm);
  const bool wanted = job != host_.leaving.end() && job->second == order.op;
  const bool reached = env_.connected(host_.id, order.target) && target.available_;
  if (!there || !wanted || !reached || !host_.active(order.vm) ||
      env_.prng.chance(env_.faults.migration_fails)) {
    if (there && reached) target.host_.arriving.erase(comes);
    // Whom nobody answers is waited for by keepalive.
    const SimTime patience = reached ? SimTime(0) : env_.between(seconds(4), seconds(29));
    env_.on_host(host_, patience, [this, order, session, wanted] {
      end_copy(order, session, wanted ? "the target did not answer" : "it was cancelled");
    });
    return;
  }
  comes->second.complete = true;
  comes->second.domain = host_.domains.at(order.vm);
  const std::uint32_t between = env_.faults.left_between;
  if (between != 0 && env_.prng.chance(between)) {
    host_.leaving.erase(job);
    host_.domains.at(order.vm).state = DomainState::paused_incoming;
    if (session != session_) return;
    post_later(milliseconds(20), VmOperationEnded{order.op, order.vm, Outcome::unknown,
                                                  DomainState::absent, "libvirt hung up"});
    return;
  }
  if (env_.prng.chance(env_.faults.finish_lost)) {
    comes->second.stale = true;
    return end_copy(order, session, "the target's answer was lost");
  }
  host_.leaving.erase(job);
  vanish(order.vm, StopCause::migrated);
  if (session != session_) return;
  const Outcome outcome = available_ ? Outcome::done : Outcome::unknown;
  post_later(env_.between(milliseconds(11), milliseconds(50)),
             VmOperationEnded{order.op, order.vm, outcome, DomainState::absent, ""});
}

// The guest that stands still between two hosts goes on here, and copies of it get old.
void SimHypervisor::go_on(VmId vm) {
  const auto domain = host_.domains.find(vm);
  if (domain == host_.domains.end()) return;
  if (domain->second.state != DomainState::paused_incoming) return;
  env_.trace.say([&] { return name_of(host_.id) + "      goes on with " + name_of(vm); });
  domain->second.state = DomainState::running;
  for (const auto& [id, other] : env_.hypervisors) {
    const auto copy = other->host_.arriving.find(vm);
    if (copy != other->host_.arriving.end()) copy->second.stale = true;
  }
}

void SimHypervisor::cancel(const CancelMigration& order) {
  const auto job = host_.leaving.find(order.vm);
  if (job == host_.leaving.end() || job->second != order.op) return;
  host_.leaving.erase(job);
  const auto copy = copies_.find(order.op);
  if (copy == copies_.end()) return;
  env_.on_host(host_, env_.between(milliseconds(10), milliseconds(500)),
               [this, ended = copy->second] { hand_over(ended.first, ended.second); });
}

void SimHypervisor::take_over(const DispatchTakeOver& order) {
  observer_.on_take_over(host_, order);
  if (!available_) return not_reached(order.op, order.vm);
  answered_.erase(order.op);  // each try has its answer
  SimTime time = env_.between(milliseconds(5), milliseconds(60));
  if (const std::uint32_t fails = env_.faults.start_fails; fails != 0 && env_.prng.chance(fails)) {
    if (env_.prng.chance(300)) host_.arriving.erase(order.vm);  // its QEMU dies
    if (observe(order.vm).state == DomainState::paused) {
      return post_later(time, VmOperationEnded{order.op, order.vm, Outcome::unknown,
                                               DomainState::paused, "it cannot be resumed"});
    }
  }
  if (env_.prng.chance(env_.faults.start_hangs)) time = env_.between(seconds(20), seconds(200));
  env_.on_host(host_, time,
               [this, order, session = session_] { finish_take_over(order, session); });
  env_.on_host(host_, order.timeout, [this, order, session = session_] {
    if (session != session_ || !answered_.insert(order.op).second) return;
    post(VmOperationEnded{order.op, order.vm, Outcome::unknown, DomainState::absent,
                          "libvirt did not answer in time"});
  });
}

void SimHypervisor::finish_take_over(const DispatchTakeOver& order, std::uint64_t session) {
  revoke(order.vm, order.op);
  const auto comes = host_.arriving.find(order.vm);
  if (comes != host_.arriving.end()) {
    const SimArrival arrival = comes->second;
    host_.arriving.erase(comes);
    if (arrival.complete) {
      if (arrival.stale) observer_.on_stale_copy(host_, order.vm);
      env_.trace.say([&] { return name_of(host_.id) + "      takes over " + name_of(order.vm); });
      env_.world.domain_active(host_, order.vm, arrival.domain);
      if (!arrival.domain.agent) come_up(order.vm);  // it was booting when it left
      changed(order.vm, StopCause::none);
      miss_disk(order.vm);
    }
  }
  if (session != session_ || !answered_.insert(order.op).second) return;
  const bool runs = host_.active(order.vm);
  post_later(
      env_.between(milliseconds(1), milliseconds(20)),
      VmOperationEnded{order.op, order.vm, runs ? Outcome::done : Outcome::failed_without_effect,
                       runs ? DomainState::running : DomainState::absent,
                       runs ? "" : "its copy was not complete"});
}

}  // namespace clusterd::sim
