#include "resource-agents/probes/probe_scheduler.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/units.h"
#include "clusterd/model/vm/guest_details.h"
#include "resource-agents/probes/neighbors.h"

namespace clusterd::probes {
namespace {

// GuestAgent always replies shortly after its timeout. This margin guards against a lost reply.
constexpr Duration kAgentGrace{10000};
constexpr Duration kShortestInterval{1};
constexpr Duration kFreezeTimeout{5000};
// Tracked addresses are read again after this time, or after five runs of a faster check.
constexpr Duration kAddressRefresh{55000};
constexpr Duration kAddressLifetime{180000};
constexpr Duration kAddressTimeout{5000};
constexpr const char* kRepairKey = "repair";

const char* kind_of(const std::optional<Probe>& probe) {
  if (!probe) return "guest_agent";
  switch (probe->kind) {
    case ProbeKind::tcp:
      return "tcp";
    case ProbeKind::http:
      return "http";
    case ProbeKind::exec:
      return "exec";
    case ProbeKind::script:
      return "script";
    case ProbeKind::heartbeat:
      return "heartbeat";
  }
  return "";
}

bool uses_agent(const std::optional<Probe>& probe) {
  return !probe || probe->kind == ProbeKind::exec;
}

// Returns whether the policy only pings the agent, and a failure has no effect but an alarm.
bool is_alarm_only_ping(const HealthPolicy& policy) {
  return policy.on_unhealthy == OnUnhealthy::alert && policy.probes.empty() &&
         policy.repair.empty();
}

std::string check_key(const std::string& check) {
  return "check " + check;
}

bool increased(const std::optional<std::uint64_t>& then, const std::optional<std::uint64_t>& now) {
  return then && now && *now > *then;
}

std::vector<std::string> script_environment(const WatchGuest& request, const std::string& address) {
  std::vector<std::string> environment{
      "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
      "LC_ALL=C",
      "HOME=/root",
      "OCF_ROOT=/usr/lib/ocf",
      "CLUSTERD_VM=" + request.name,
      "CLUSTERD_VM_UUID=" + request.vm.str()};
  if (!address.empty()) environment.push_back("CLUSTERD_ADDRESS=" + address);
  return environment;
}

}  // namespace

ProbeScheduler::ProbeScheduler(const GuestProberOptions& options, Reactor& reactor,
                               GuestAgent& agent, ResultGate& gate, const HostResolver& resolver)
    : reactor_(reactor),
      agent_(agent),
      gate_(gate),
      prng_(options.seed),
      filter_(resolver, options.allow_loopback),
      net_(reactor),
      scripts_(reactor, options.scripts),
      exec_(reactor, agent, {.first = options.first_pause, .longest = options.longest_pause}),
      counted_(options.counted),
      timed_(options.timed),
      read_interfaces_(options.read_interfaces),
      allow_loopback_(options.allow_loopback),
      first_heartbeat_passes_(options.first_heartbeat_passes) {}

ProbeScheduler::~ProbeScheduler() = default;

void ProbeScheduler::watch(const WatchGuest& request, ResultGate::Serial serial) {
  unwatch(request.vm);
  Watch& watch = watches_[request.vm];
  watch.serial = serial;
  watch.request = request;
  const HealthPolicy& policy = request.policy;
  if (const auto& agent = policy.guest_agent) {
    Check check;
    check.name = kAgentCheck;
    check.interval = agent->interval;
    check.timeout = agent->timeout;
    watch.checks.push_back(std::move(check));
  }
  for (const Probe& probe : policy.probes) {
    Check check;
    check.probe = probe;
    check.name = probe.name;
    check.interval = probe.interval;
    check.timeout = probe.timeout;
    watch.checks.push_back(std::move(check));
  }
  const Time now = Clock::now();
  for (std::size_t i = 0; i < watch.checks.size(); ++i) {
    Check& check = watch.checks[i];
    check.interval = std::max(check.interval, kShortestInterval);
    check.due = now + Duration(prng_.between(0, check.interval.count()));
    schedule(request.vm, watch, i);
  }
}

void ProbeScheduler::track_addresses(const TrackGuestAddresses& request) {
  const auto found = watches_.find(request.vm);
  if (found == watches_.end() || found->second.request.watch != request.watch) return;
  if (!found->second.tracked) found->second.tracked = TrackedAddresses{};
}

void ProbeScheduler::unwatch(VmId vm) {
  const auto found = watches_.find(vm);
  if (found == watches_.end()) return;
  for (Check& check : found->second.checks) {
    reactor_.cancel(check.timer);
    scripts_.kill(check.script);
    exec_.abandon({vm, check_key(check.name)});
    if (!check.attempt) continue;
    reactor_.cancel(check.attempt->limit);
    net_.cancel(check.attempt->net);
    attempts_.erase(check.attempt->id);
  }
  exec_.abandon({vm, kRepairKey});
  reactor_.cancel(found->second.repair_limit);
  watches_.erase(found);
}

std::optional<ProbeScheduler::Found> ProbeScheduler::find(AttemptId id) {
  const auto place = attempts_.find(id);
  if (place == attempts_.end()) return std::nullopt;
  Watch& watch = watches_.at(place->second.vm);
  Check& check = watch.checks.at(place->second.check);
  return Found{watch, check, *check.attempt};
}

ProbeScheduler::Watch* ProbeScheduler::find(VmId vm, ResultGate::Serial serial) {
  const auto found = watches_.find(vm);
  return found != watches_.end() && found->second.serial == serial ? &found->second : nullptr;
}

void ProbeScheduler::schedule(VmId vm, Watch& watch, std::size_t index) {
  Check& check = watch.checks[index];
  check.timer = reactor_.at(check.due,
                            [this, vm, serial = watch.serial, index] { begin(vm, serial, index); });
}

// Calls to hung agents share a few threads. Most must remain for the checks that restart a guest.
bool ProbeScheduler::has_low_priority_slot() {
  constexpr int kSlots = 2;
  const auto is_low = [this](const auto& one) {
    return find(one.first).value().attempt.low_priority;
  };
  return std::ranges::count_if(attempts_, is_low) < kSlots;
}

void ProbeScheduler::begin(VmId vm, ResultGate::Serial serial, std::size_t index) {
  Watch* const watch = find(vm, serial);
  if (watch == nullptr) return;
  Check& check = watch->checks[index];
  const bool failing = check.last_outcome && check.last_outcome != CheckOutcome::passed;
  const bool low_priority = failing && is_alarm_only_ping(watch->request.policy);
  if (low_priority && !has_low_priority_slot()) {
    check.due = Clock::now() + Duration(prng_.between(1, check.interval.count()));
    return schedule(vm, *watch, index);
  }
  if (check.probe && !check.dropped) check.dropped = dropped_frames(*watch);
  Attempt& attempt = check.attempt.emplace(Attempt{});
  attempt.low_priority = low_priority;
  attempt.id = next_attempt_++;
  attempt.begun = Clock::now();
  attempts_.emplace(attempt.id, CheckIndex{vm, index});
  // GuestAgent times out agent calls, because only it knows if the guest or libvirt was slow.
  const Duration longest = check.timeout + (uses_agent(check.probe) ? kAgentGrace : Duration(0));
  attempt.limit = reactor_.at(attempt.begun + longest, [this, id = attempt.id] { on_limit(id); });
  run_check({*watch, check, attempt});
}

void ProbeScheduler::run_check(const Found& found) {
  if (!found.check.probe) return ping_agent(found);
  const ProbeKind kind = found.check.probe->kind;
  const bool runs = kind == ProbeKind::exec || kind == ProbeKind::script;
  if (runs && found.check.probe->command.empty()) {
    return conclude(found.attempt.id, {ProbeResult::Kind::failed, "the probe has no command"});
  }
  switch (kind) {
    case ProbeKind::tcp:
    case ProbeKind::http:
    case ProbeKind::heartbeat:
      return probe_network(found);
    case ProbeKind::exec:
      return exec_.run({found.watch.request.vm, check_key(found.check.name)},
                       found.check.probe->command, found.check.timeout,
                       [this, id = found.attempt.id](ProbeResult result) {
                         conclude_agent_call(id, std::move(result));
                       });
    case ProbeKind::script:
      return run_script(found);
  }
}

void ProbeScheduler::ping_agent(const Found& found) {
  agent_.ping(
      found.watch.request.vm, found.check.timeout,
      [this, inbox = reactor_.inbox(), id = found.attempt.id](const AgentReply<AgentAlive>& reply) {
        inbox->post([this, id, reply] { on_ping(id, reply); });
      });
}

// An agent that replies with an error is alive, so the check passes.
void ProbeScheduler::on_ping(AttemptId id, const AgentReply<AgentAlive>& reply) {
  const auto found = find(id);
  if (!found) return;
  const auto* failure = std::get_if<AgentFailure>(&reply);
  if (failure == nullptr || failure->kind == AgentFailure::Kind::rejected) {
    return conclude(id, {ProbeResult::Kind::passed, "the guest agent responds"});
  }
  conclude_agent_call(id, result_of(*failure, ""));
}

// Concludes an attempt. If the agent is unresponsive, it may have died while the guest still works,
// so the guest's I/O counters are checked first.
void ProbeScheduler::conclude_agent_call(AttemptId id, ProbeResult result) {
  const auto found = find(id);
  if (!found) return;
  if (result.kind != ProbeResult::Kind::unresponsive) return conclude(id, std::move(result));
  agent_.output(found->watch.request.vm, [this, inbox = reactor_.inbox(), id,
                                          result](const AgentReply<GuestIoCounters>& output) {
    inbox->post([this, id, result, output] { on_output(id, result, output); });
  });
}

void ProbeScheduler::on_output(AttemptId id, const ProbeResult& unresponsive,
                               const AgentReply<GuestIoCounters>& reply) {
  const auto found = find(id);
  if (!found) return;
  const auto* now = std::get_if<GuestIoCounters>(&reply);
  if (now == nullptr) return conclude(id, unresponsive);
  const std::optional<GuestIoCounters> then = std::exchange(found->check.output, *now);
  const bool writes = then && (increased(then->block_writes, now->block_writes) ||
                               increased(then->packets_sent, now->packets_sent));
  if (!writes) return conclude(id, unresponsive);
  conclude(id, {ProbeResult::Kind::busy,
                unresponsive.detail + "; the guest has disk or network activity", true});
}

const Result<std::vector<libvirt::GuestInterface>>& ProbeScheduler::interfaces_of(Watch& watch) {
  constexpr Duration kMaxAge{10000};  // reading them for every probe would be too slow
  if (!watch.interfaces || !*watch.interfaces || Clock::now() - watch.interfaces_read >= kMaxAge) {
    watch.interfaces = read_interfaces_ ? read_interfaces_(watch.request.vm, watch.request.name)
                                        : std::vector<libvirt::GuestInterface>();
    watch.interfaces_read = Clock::now();
  }
  return *watch.interfaces;
}

// Returns how many frames of a fault-tolerant guest this node has dropped, or nullopt if that is
// not known.
std::optional<std::uint32_t> ProbeScheduler::dropped_frames(Watch& watch) {
  const auto& interfaces = interfaces_of(watch);
  if (!interfaces) return std::nullopt;
  std::uint32_t sum = 0;
  for (const libvirt::GuestInterface& interface : interfaces.value()) {
    if (!interface.is_ipv4_only || interface.device.empty()) continue;
    const auto dropped = count_dropped_frames(interface.device);
    if (!dropped) return std::nullopt;
    sum += dropped.value();
  }
  return sum;
}

// An administrator who declares health.networks allows every address in them.
Result<AddressOwner> ProbeScheduler::owner_of(Watch& watch, const IpAddress& address) {
  if (!watch.request.policy.networks.empty() || (allow_loopback_ && !read_interfaces_)) {
    return AddressOwner::guest;
  }
  const auto& interfaces = interfaces_of(watch);
  if (!interfaces) return interfaces.error();
  const auto link = find_direct_link(address);
  if (!link) return link.error();
  return find_owner(link.value(), interfaces.value(),
                    [&](const DirectLink& on) { return resolve_neighbor(on, address); });
}

// No later address replaces one that is not the guest's own. The application may not listen there,
// and its VM would be restarted.
void ProbeScheduler::choose_address(Watch& watch, const std::vector<std::string>& reported) {
  const auto reject = [&](RejectedAddress rejected) {
    watch.address.clear();
    watch.rejected = std::move(rejected);
  };
  const AddressChoice choice = filter_.choose(reported, watch.request.policy.networks);
  const auto* address = std::get_if<IpAddress>(&choice);
  if (address == nullptr) return reject(std::get<RejectedAddress>(choice));
  const Result<AddressOwner> owner = owner_of(watch, *address);
  if (!owner) {
    return reject({RejectedAddress::Reason::unverifiable, address->str(), owner.error().message});
  }
  switch (owner.value()) {
    case AddressOwner::other_machine:
      return reject({RejectedAddress::Reason::other_machine, address->str(), ""});
    case AddressOwner::other_network:
      return reject({RejectedAddress::Reason::other_network, address->str(), ""});
    case AddressOwner::guest:
    case AddressOwner::unresolved:
      break;
  }
  watch.address = address->str();
  watch.unresolved = owner.value() == AddressOwner::unresolved;
  watch.rejected.reset();
}

// Repeats the check until its timeout, which fails it: a guest that hangs replies to no ARP
// request.
void ProbeScheduler::await_neighbor(const Found& found) {
  found.attempt.unresolved = true;
  const auto waited = std::chrono::ceil<Duration>(Clock::now() - found.attempt.begun);
  const Duration pause = std::clamp(waited / 2, Duration(5), Duration(250));
  reactor_.at(Clock::now() + pause, [this, id = found.attempt.id] {
    const auto again = find(id);
    if (!again) return;
    again->attempt.unresolved = false;
    run_check(*again);
  });
}

// Returns the address to probe, or an empty string. A cached address is checked again on every use,
// because it may have been assigned to a node or a fence device since the agent reported it.
const std::string& ProbeScheduler::usable_address(Watch& watch) {
  if (!watch.request.policy.address.empty()) return watch.request.policy.address;
  if (!watch.address.empty()) choose_address(watch, {watch.address});
  return watch.address;
}

void ProbeScheduler::probe_network(const Found& found) {
  const Probe& probe = *found.check.probe;
  const std::string& address = usable_address(found.watch);
  if (address.empty()) return request_address(found);
  if (found.watch.unresolved) return await_neighbor(found);
  if (address.find(':') != std::string::npos) {
    const auto& interfaces = interfaces_of(found.watch);
    if (interfaces &&
        std::ranges::any_of(interfaces.value(), &libvirt::GuestInterface::is_ipv4_only)) {
      return conclude(found.attempt.id, {ProbeResult::Kind::unknown,
                                         "a fault-tolerant VM cannot reply over IPv6; give it an "
                                         "IPv4 address"});
    }
  }
  found.attempt.net = net_.start(
      {probe.kind, address, probe.port, probe.path, probe.expect, probe.body},
      [this, id = found.attempt.id](NetReply reply) { on_network(id, std::move(reply)); });
}

// All checks of a guest share one address query.
void ProbeScheduler::request_address(const Found& found) {
  found.attempt.no_address = true;
  found.watch.waiting.push_back(found.attempt.id);
  if (std::exchange(found.watch.address_pending, true)) return;
  const VmId vm = found.watch.request.vm;
  agent_.addresses(vm, found.check.timeout,
                   [this, inbox = reactor_.inbox(), vm, serial = found.watch.serial](
                       const AgentReply<std::vector<std::string>>& reply) {
                     inbox->post([this, vm, serial, reply] { on_addresses(vm, serial, reply); });
                   });
}

void ProbeScheduler::on_addresses(VmId vm, ResultGate::Serial serial,
                                  const AgentReply<std::vector<std::string>>& reply) {
  Watch* const watch = find(vm, serial);
  if (watch == nullptr) return;
  watch->address_pending = false;
  post_addresses(*watch, reply);
  ProbeResult none{ProbeResult::Kind::failed, "no address to probe: the guest agent reports none",
                   true};
  if (const auto* failure = std::get_if<AgentFailure>(&reply)) {
    none = result_of(*failure, "no address to probe");
    if (!watch->reported.empty()) choose_address(*watch, watch->reported);
  } else if (const auto& list = std::get<std::vector<std::string>>(reply); !list.empty()) {
    watch->reported = list;
    choose_address(*watch, list);
  } else {
    watch->rejected.reset();
  }
  const bool no_address = usable_address(*watch).empty();
  if (watch->rejected) none = {ProbeResult::Kind::unknown, watch->rejected->message()};
  const bool unresponsive = none.kind == ProbeResult::Kind::unresponsive;
  for (const AttemptId id : std::exchange(watch->waiting, {})) {
    const auto found = find(id);
    if (!found) continue;
    found->attempt.no_address = false;
    if (no_address) {
      conclude_agent_call(id, none);
    } else if (unresponsive && found->attempt.overdue) {
      // The agent used up the timeout, which counts against the guest.
      conclude(id, {ProbeResult::Kind::timed_out, none.detail, true});
    } else if (found->attempt.overdue) {
      conclude(id,
               {ProbeResult::Kind::inconclusive, "the guest's address arrived after the timeout"});
    } else {
      probe_network(*found);
    }
  }
}

// The calls to one agent run in sequence. The query follows only a check that has just passed,
// because a query to a hung guest would delay the checks that detect the hang.
void ProbeScheduler::refresh_addresses(Watch& watch, const Check& check, ProbeResult::Kind result) {
  if (!watch.tracked || watch.tracked->pending) return;
  TrackedAddresses& tracked = *watch.tracked;
  const Time now = Clock::now();
  if (result != ProbeResult::Kind::passed) {
    const bool silent =
        result == ProbeResult::Kind::unresponsive || result == ProbeResult::Kind::busy;
    if (silent && !tracked.posted.empty()) tracked.queried.reset();
    using Kind = AgentFailure::Kind;
    return post_addresses(watch, AgentFailure{silent ? Kind::unresponsive : Kind::not_sent, ""});
  }
  // Another check may pass although the agent hangs.
  if (check.probe && watch.request.policy.guest_agent) return;
  const Duration interval = std::min(kAddressRefresh, 5 * check.interval);
  if (tracked.queried && now - *tracked.queried < interval) return;
  tracked.queried = now;
  tracked.pending = true;
  const auto on_reply = [this, vm = watch.request.vm,
                         serial = watch.serial](const AgentReply<std::vector<std::string>>& reply) {
    Watch* const current = find(vm, serial);
    if (current == nullptr) return;
    current->tracked->pending = false;
    post_addresses(*current, reply);
  };
  agent_.addresses(
      watch.request.vm, std::min(check.timeout, kAddressTimeout),
      [inbox = reactor_.inbox(), on_reply](const AgentReply<std::vector<std::string>>& reply) {
        inbox->post([on_reply, reply] { on_reply(reply); });
      });
}

// A failure withdraws the addresses. If the guest is not at fault, they first have to expire.
void ProbeScheduler::post_addresses(Watch& watch,
                                    const AgentReply<std::vector<std::string>>& reply) {
  if (!watch.tracked) return;
  TrackedAddresses& tracked = *watch.tracked;
  std::vector<std::string> addresses;
  if (const auto* failure = std::get_if<AgentFailure>(&reply)) {
    const bool inconclusive = result_of(*failure, "").kind == ProbeResult::Kind::inconclusive;
    if (inconclusive && Clock::now() - tracked.confirmed < kAddressLifetime) return;
  } else {
    addresses = canonical_addresses(std::get<std::vector<std::string>>(reply), kMaxGuestAddresses);
    tracked.confirmed = Clock::now();
  }
  if (std::exchange(tracked.posted, addresses) == addresses) return;
  gate_.post(watch.request.vm, watch.serial,
             GuestAddressesChanged{watch.request.vm, watch.request.watch, std::move(addresses)});
}

void ProbeScheduler::on_network(AttemptId id, NetReply reply) {
  const auto found = find(id);
  if (!found) return;
  found->attempt.net = 0;
  const bool heartbeat = found->check.probe->kind == ProbeKind::heartbeat;
  if (heartbeat && reply.result.kind == ProbeResult::Kind::passed) {
    const auto before = std::exchange(found->check.heartbeat, std::move(reply.read));
    if (before == found->check.heartbeat) {
      reply.result = {ProbeResult::Kind::failed, "the heartbeat is stuck at \"" + *before + "\""};
    } else if (!before && !first_heartbeat_passes_) {
      reply.result.kind = ProbeResult::Kind::inconclusive;
    }
  }
  conclude(id, std::move(reply.result));
}

void ProbeScheduler::run_script(const Found& found) {
  const AttemptId id = found.attempt.id;
  // A killed process that is blocked in the kernel stays alive. Do not start a second one.
  if (scripts_.alive(found.check.script)) {
    return conclude(
        id, {ProbeResult::Kind::inconclusive, "the previous run was killed but has not exited"});
  }
  const std::string& address = usable_address(found.watch);
  if (!address.empty() && found.watch.unresolved) return await_neighbor(found);
  found.check.script =
      scripts_.run(found.check.probe->command, script_environment(found.watch.request, address),
                   [this, id](ProbeResult result) { conclude(id, std::move(result)); });
}

// Applications that write can hang while a backup has frozen the guest's file systems. This query
// runs in the background, so its result applies only to later failures.
void ProbeScheduler::query_freeze_status(VmId vm, Watch& watch) {
  if (std::exchange(watch.freeze_query_pending, true)) return;
  const auto on_status = [this, vm, serial = watch.serial](const AgentReply<std::string>& reply) {
    Watch* const current = find(vm, serial);
    if (current == nullptr) return;
    const auto* status = std::get_if<std::string>(&reply);
    current->freeze_query_pending = false;
    current->frozen = status != nullptr
                          ? status->find("\"frozen\"") != std::string::npos
                          : std::get<AgentFailure>(reply).kind == AgentFailure::Kind::frozen;
  };
  agent_.command(vm, R"({"execute":"guest-fsfreeze-status"})", kFreezeTimeout,
                 [inbox = reactor_.inbox(), on_status](const AgentReply<std::string>& reply) {
                   inbox->post([on_status, reply] { on_status(reply); });
                 });
}

void ProbeScheduler::on_limit(AttemptId id) {
  const auto found = find(id);
  if (!found) return;
  Attempt& attempt = found->attempt;
  const std::string time = format_duration(found->check.timeout);
  if (attempt.no_address && !std::exchange(attempt.overdue, true)) {
    // Wait for GuestAgent's reply, which shows whether the guest or the node caused the delay.
    attempt.limit = reactor_.at(Clock::now() + kAgentGrace, [this, id] { on_limit(id); });
    return;
  }
  if (uses_agent(found->check.probe) || attempt.no_address) {
    exec_.abandon({found->watch.request.vm, check_key(found->check.name)});
    return conclude(id, {ProbeResult::Kind::inconclusive, "the guest agent call did not return"});
  }
  if (attempt.unresolved) {
    return conclude(
        id, {ProbeResult::Kind::timed_out, "no reply to ARP or neighbor discovery within " + time});
  }
  if (found->check.probe->kind == ProbeKind::script) {
    scripts_.kill(found->check.script);
    return conclude(id,
                    {ProbeResult::Kind::timed_out, "timed out after " + time + " and was killed"});
  }
  net_.cancel(attempt.net);
  conclude(id, {ProbeResult::Kind::timed_out, "no response within " + time});
}

void ProbeScheduler::conclude(AttemptId id, ProbeResult result) {
  const auto found = find(id);
  if (!found) return;
  Watch& watch = found->watch;
  Check& check = found->check;
  const bool on_time = !reactor_.stalled_since(found->attempt.begun);
  if (timed_) {
    const std::chrono::duration<double> took = Clock::now() - found->attempt.begun;
    timed_(kind_of(check.probe), took.count());
  }
  reactor_.cancel(found->attempt.limit);
  check.attempt.reset();
  const CheckIndex place = attempts_.extract(id).mapped();
  // An attempt that overran its interval is repeated at once, so that detection is not delayed.
  check.due = std::max<Time>(check.due + check.interval, Clock::now());
  schedule(place.vm, watch, place.check);
  const bool fails =
      result.kind == ProbeResult::Kind::failed || result.kind == ProbeResult::Kind::timed_out;
  const auto dropped = std::exchange(check.dropped, check.probe ? dropped_frames(watch) : 0U);
  if (fails && dropped && check.dropped && dropped != check.dropped) {
    // The guest is alive, and its reply may be among them. A restart would change nothing.
    result = {ProbeResult::Kind::unknown,
              "it fails while the guest sends frames that fault tolerance drops; use only IPv4 "
              "without a VLAN tag"};
  } else if (fails && watch.rejected && check.probe && check.probe->kind == ProbeKind::script) {
    // The script ran without CLUSTERD_ADDRESS, which may be the cause of its failure.
    result = {ProbeResult::Kind::unknown, watch.rejected->message()};
  } else if (fails && !uses_agent(check.probe)) {
    query_freeze_status(place.vm, watch);
    if (watch.frozen) result.kind = ProbeResult::Kind::inconclusive;
  }
  refresh_addresses(watch, check, result.kind);
  switch (result.kind) {
    case ProbeResult::Kind::passed:
      count("passed");
      check.output.reset();
      return report(watch, check, CheckOutcome::passed, result);
    case ProbeResult::Kind::failed:
      count("failed");
      return report(watch, check, CheckOutcome::failed, result);
    case ProbeResult::Kind::timed_out:
    case ProbeResult::Kind::unresponsive:
      if (!on_time) break;
      count("failed");
      return report(watch, check, CheckOutcome::failed, result);
    case ProbeResult::Kind::busy:
      if (!on_time) break;
      count("busy");
      return report(watch, check, CheckOutcome::busy, result);
    case ProbeResult::Kind::unknown:
      report(watch, check, CheckOutcome::unknown, result);
      break;
    case ProbeResult::Kind::inconclusive:
      break;
  }
  count("inconclusive");
}

void ProbeScheduler::count(const char* outcome) {
  if (counted_) counted_(outcome);
}

void ProbeScheduler::report(Watch& watch, Check& check, CheckOutcome outcome,
                            const ProbeResult& result) {
  const std::string& detail = result.detail;
  check.has_passed = check.has_passed || outcome == CheckOutcome::passed;
  const bool network = check.probe && check.probe->port != 0;
  // The guest's address may have changed, so query it again.
  if (network && outcome != CheckOutcome::passed) watch.address.clear();
  const bool known = check.last_outcome == outcome &&
                     (outcome == CheckOutcome::passed ||
                      (outcome == CheckOutcome::unknown && check.last_detail == detail));
  check.last_outcome = outcome;
  check.last_detail = detail;
  if (known) return;
  gate_.post(watch.request.vm, watch.serial,
             GuestChecked{watch.request.vm, watch.request.watch, check.name, outcome,
                          sanitize_detail(detail), check.probe && result.lacks_agent});
  if (!check.has_passed && outcome != CheckOutcome::unknown) sample_disks(watch);
}

// A guest that has not come up is restarted only while its disks are idle.
void ProbeScheduler::sample_disks(Watch& watch) {
  if (std::exchange(watch.sampling_disks, true)) return;
  const auto on_reply = [this, vm = watch.request.vm,
                         serial = watch.serial](const AgentReply<GuestIoCounters>& reply) {
    Watch* const current = find(vm, serial);
    if (current == nullptr) return;
    current->sampling_disks = false;
    GuestDisksSampled sample{vm, current->request.watch, std::nullopt};
    const auto* counters = std::get_if<GuestIoCounters>(&reply);
    if (counters != nullptr && counters->block_reads && counters->block_writes) {
      sample.requests = *counters->block_reads + *counters->block_writes;
    }
    gate_.post(vm, serial, sample);
  };
  agent_.output(watch.request.vm,
                [inbox = reactor_.inbox(), on_reply](const AgentReply<GuestIoCounters>& reply) {
                  inbox->post([on_reply, reply] { on_reply(reply); });
                });
}

void ProbeScheduler::repair(const RepairGuest& request) {
  const auto found = watches_.find(request.vm);
  if (found == watches_.end() || found->second.request.watch != request.watch) return;
  Watch& watch = found->second;
  if (watch.repairing) return;  // the running repair replies to both requests
  const HealthPolicy& policy = watch.request.policy;
  watch.repairing = true;
  if (policy.repair.empty()) {
    return end_repair(request.vm, watch.serial,
                      {ProbeResult::Kind::failed, "the policy has no repair command"});
  }
  const auto end = [this, vm = request.vm, serial = watch.serial](const ProbeResult& result) {
    end_repair(vm, serial, result);
  };
  const ProbeResult late{ProbeResult::Kind::timed_out,
                         "timed out after " + format_duration(policy.repair_timeout)};
  watch.repair_limit =
      reactor_.at(Clock::now() + policy.repair_timeout, [end, late] { end(late); });
  exec_.run({request.vm, kRepairKey}, policy.repair, policy.repair_timeout, end);
}

void ProbeScheduler::run(const RunInGuest& request) {
  const GuestExec::Key key{request.vm, "after start"};  // not a valid probe name
  exec_.run(key, request.command, request.timeout, [this, vm = request.vm](ProbeResult result) {
    const bool ok = result.kind == ProbeResult::Kind::passed;
    gate_.post(GuestCommandEnded{vm, ok, std::move(result.detail)});
  });
}

void ProbeScheduler::end_repair(VmId vm, ResultGate::Serial serial, const ProbeResult& result) {
  Watch* const watch = find(vm, serial);
  if (watch == nullptr || !std::exchange(watch->repairing, false)) return;
  reactor_.cancel(watch->repair_limit);
  exec_.abandon({vm, kRepairKey});
  gate_.post(vm, serial,
             GuestRepaired{vm, watch->request.watch, result.kind == ProbeResult::Kind::passed,
                           sanitize_detail(result.detail)});
}

}  // namespace clusterd::probes
