#include "resource-agents/block/copy/test_checks.h"

#include <algorithm>
#include <memory>
#include <set>
#include <utility>

#include "clusterd/base/text.h"
#include "resource-agents/probes/guest_prober.h"

namespace clusterd::block {
namespace {

constexpr Duration kTestTick{100};
constexpr Duration kTestCheckInterval{1000};
constexpr Duration kAddressTimeout{5000};

bool needs_address(const Probe& probe) {
  return probe.kind != ProbeKind::exec && probe.kind != ProbeKind::script;
}

// Returns why the probe cannot run against the copy, or nullptr if it can.
const char* obstacle_to(const Probe& probe, const CopyUnderTest& copy) {
  if (probe.kind == ProbeKind::script) {
    return "a script runs on the node, where it could reach the production VM";
  }
  if (!needs_address(probe)) return nullptr;
  if (!copy.has_network) return "the copy has no network interface";
  if (!copy.has_agent && !IpAddress::parse(copy.health.address)) {
    return "the copy's address is unknown; add a guest agent, or set health.address to an IP "
           "address";
  }
  return nullptr;
}

// Returns the address to probe. The copy may have got another one than the VM through DHCP.
std::optional<IpAddress> address_of_copy(const HealthPolicy& health,
                                         const std::vector<std::string>& reported) {
  const auto declared = IpAddress::parse(health.address);
  std::optional<IpAddress> first;
  std::optional<IpAddress> preferred;
  for (const std::string& text : reported) {
    const auto address = IpAddress::parse(text);
    if (!address) continue;
    if (address == declared) return declared;
    if (!first) first = address;
    for (const std::string& cidr : health.networks) {
      const auto network = IpNetwork::parse(cidr);
      if (!preferred && network && network->contains(*address)) preferred = address;
    }
  }
  if (preferred) return preferred;
  return first ? first : declared;
}

// The prober's thread is in the test network. It must not call the daemon's agent directly, because
// that may start a worker thread, which would stay in that network. Its calls and its results
// therefore pass through the loop of this class.
class CopyChecker final : libvirt::GuestAgent, Sink<ProberEvent> {
 public:
  CopyChecker(const CopyUnderTest& copy, TestNetwork& network) : copy_(copy), network_(network) {}

  Result<std::vector<TestedCheck>> run() {
    select_checks();
    if (pending_.empty()) return results_;
    probes::GuestProberOptions options;
    options.first_heartbeat_passes = false;
    network_.inside([&] { prober_.emplace(options, agent(), sink()); });
    loop_.at(probes::Clock::now() + copy_.timeout, [this] { stop(); });
    tick();
    watch();
    if (std::any_of(runnable_.probes.begin(), runnable_.probes.end(), needs_address)) {
      use_address({});
      if (copy_.has_agent) query_address();
    }
    loop_.run();
    prober_.reset();
    if (status_ && address_) status_ = network_.reach(copy_.uuid, std::nullopt);
    if (!status_) return status_.error();
    if (!address_) explain_missing_address();
    return results_;
  }

 private:
  libvirt::GuestAgent& agent() { return *this; }
  Sink<ProberEvent>& sink() { return *this; }
  void stop() { loop_.inbox()->close(); }

  void select_checks() {
    const auto add = [&](const std::string& name, const char* obstacle) {
      results_.push_back({name, TestOutcome::not_run, obstacle ? obstacle : "it gave no result"});
      if (!obstacle) pending_.insert(name);
    };
    for (Probe probe : copy_.health.probes) {
      const char* const obstacle = obstacle_to(probe, copy_);
      add(probe.name, obstacle);
      // A heartbeat needs its declared interval to change.
      if (probe.kind != ProbeKind::heartbeat) probe.interval = kTestCheckInterval;
      if (!obstacle) runnable_.probes.push_back(std::move(probe));
    }
    if (!copy_.health.guest_agent && !pending_.empty()) return;
    add(kAgentCheck, copy_.has_agent ? nullptr : "the domain has no channel for a guest agent");
    if (!copy_.has_agent) return;
    runnable_.guest_agent = copy_.health.guest_agent.value_or(GuestAgentCheck{});
    runnable_.guest_agent->interval = kTestCheckInterval;
  }

  void tick() {
    if (!copy_.keep_going()) return stop();
    loop_.at(probes::Clock::now() + kTestTick, [this] { tick(); });
  }

  // Restarts all checks. The network probes are left out while there is no address.
  void watch() {
    HealthPolicy policy = runnable_;
    if (address_) {
      policy.address = address_->str();
    } else {
      std::erase_if(policy.probes, needs_address);
    }
    prober_->watch({copy_.uuid, "", ++watch_, std::move(policy)});
  }

  void query_address() {
    const auto on_reply = [this](const libvirt::AgentReply<std::vector<std::string>>& reply) {
      if (const auto* reported = std::get_if<std::vector<std::string>>(&reply)) {
        no_address_ = "the guest agent reports none";
        use_address(*reported);
      } else {
        no_address_ = std::get<libvirt::AgentFailure>(reply).detail;
      }
      loop_.at(probes::Clock::now() + kTestCheckInterval, [this] { query_address(); });
    };
    addresses(copy_.uuid, kAddressTimeout, [inbox = loop_.inbox(), on_reply](const auto& reply) {
      inbox->post([on_reply, reply] { on_reply(reply); });
    });
  }

  void use_address(const std::vector<std::string>& reported) {
    const auto address = address_of_copy(copy_.health, reported);
    if (!address || address == address_) return;
    address_ = address;
    status_ = network_.reach(copy_.uuid, address);
    status_ ? watch() : stop();
  }

  // A guest without an address is at fault, unless the test could not offer it one.
  void explain_missing_address() {
    const std::string problem = network_.dhcp_problem();
    for (const Probe& probe : runnable_.probes) {
      if (!needs_address(probe)) continue;
      record(probe.name, problem.empty() ? TestOutcome::failed : TestOutcome::not_run,
             "no address to probe: " + (problem.empty() ? no_address_ : problem));
    }
  }

  void record(const std::string& name, TestOutcome outcome, const std::string& detail) {
    for (TestedCheck& result : results_) {
      if (result.name == name) result = {name, outcome, sanitize_line(detail, kTestDetailLimit)};
    }
    if (outcome == TestOutcome::passed) {
      pending_.erase(name);
    } else {
      pending_.insert(name);
    }
    if (pending_.empty()) stop();
  }

  void on_posted(ProberEvent event) override {
    if (std::holds_alternative<GuestDisksSampled>(event)) return;  // a copy is never restarted
    loop_.inbox()->post([this, checked = std::get<GuestChecked>(std::move(event))] {
      TestOutcome outcome = TestOutcome::failed;
      if (checked.outcome == CheckOutcome::passed) outcome = TestOutcome::passed;
      if (checked.outcome == CheckOutcome::unknown) outcome = TestOutcome::not_run;
      record(checked.check, outcome, checked.detail);
    });
  }

  void relay(const std::function<void(libvirt::GuestAgent&)>& call) {
    loop_.inbox()->post([this, call] { copy_.with_agent(call); });
  }
  void ping(VmId vm, Duration timeout, ReplyHandler<libvirt::AgentAlive> on_reply) override {
    relay([=](libvirt::GuestAgent& to) { to.ping(vm, timeout, on_reply); });
  }
  void command(VmId vm, std::string json, Duration timeout,
               ReplyHandler<std::string> on_reply) override {
    relay([=](libvirt::GuestAgent& to) { to.command(vm, json, timeout, on_reply); });
  }
  void addresses(VmId vm, Duration timeout,
                 ReplyHandler<std::vector<std::string>> on_reply) override {
    relay([=](libvirt::GuestAgent& to) { to.addresses(vm, timeout, on_reply); });
  }
  void output(VmId vm, ReplyHandler<libvirt::GuestIoCounters> on_reply) override {
    relay([=](libvirt::GuestAgent& to) { to.output(vm, on_reply); });
  }

  const CopyUnderTest& copy_;
  TestNetwork& network_;
  probes::Reactor loop_{kTestCheckInterval};
  HealthPolicy runnable_;
  std::vector<TestedCheck> results_;
  std::set<std::string> pending_;  // the checks that can run, and whose last result is not a pass
  std::optional<IpAddress> address_;
  std::string no_address_ = "the guest agent does not respond";
  std::uint64_t watch_ = 0;
  Status status_ = ok_status();
  std::optional<probes::GuestProber> prober_;
};

}  // namespace

Result<std::vector<TestedCheck>> check_copy(const CopyUnderTest& copy, TestNetwork& network) {
  return CopyChecker(copy, network).run();
}

}  // namespace clusterd::block
