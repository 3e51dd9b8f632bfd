// Tests which results the prober reports, and when.
#include "resource-agents/probes/guest_prober.h"

#include <signal.h>

#include <filesystem>
#include <fstream>

#include "resource-agents/probes/result_gate.h"
#include "tests/support/temporary_folder.h"
#include "tests/unit/resource-agents/probes/fake_guest.h"

namespace guest_prober_test {

using namespace clusterd;
using namespace clusterd::libvirt;
using namespace clusterd::probe_test;

namespace {

constexpr auto kPassed = CheckOutcome::passed;
constexpr auto kFailed = CheckOutcome::failed;
constexpr auto kBusy = CheckOutcome::busy;

using Outcomes = std::vector<CheckOutcome>;

// Scripts the agent's reply and the I/O counters for each ping. The last entries repeat. It must
// outlive the prober, which keeps pinging.
struct AgentScript {
  std::vector<AgentReply<AgentAlive>> pings;
  std::vector<GuestIoCounters> outputs;
  std::size_t ping = 0;

  void play(FakeAgent& agent) {
    agent.on_ping = [this](VmId) { return pings[std::min(ping++, pings.size() - 1)]; };
    agent.on_output = [this](VmId) { return outputs[std::min(ping, outputs.size()) - 1]; };
  }
};

}  // namespace

TEST_CASE("probes: every failure is reported, but only the first of consecutive passes") {
  Bench bench;
  bench.start();
  bench.prober->watch(agent_request(vm(1), 7));
  CHECK(bench.sink.first(vm(1)).outcome == kPassed);
  CHECK(bench.sink.first(vm(1)).watch == 7);
  CHECK(bench.sink.first(vm(1)).check == kAgentCheck);
  REQUIRE(eventually([&] { return bench.agent.pinged(vm(1)) >= 10; }));
  CHECK(bench.sink.checked(vm(1)).size() == 1);
  bench.agent.change([](FakeAgent& a) { a.on_ping = [](VmId) { return unresponsive(); }; });
  CHECK(bench.sink.outcomes(vm(1), 4) == Outcomes{kPassed, kFailed, kFailed, kFailed});
  bench.agent.change([](FakeAgent& a) { a.on_ping = [](VmId) { return AgentAlive{}; }; });
  const auto last = [&] { return bench.sink.checked(vm(1)).back().outcome; };
  REQUIRE(eventually([&] { return last() == kPassed; }));
  const auto reported = bench.sink.checked(vm(1)).size();
  const int pinged = bench.agent.pinged(vm(1));
  REQUIRE(eventually([&] { return bench.agent.pinged(vm(1)) >= pinged + 5; }));
  CHECK(bench.sink.checked(vm(1)).size() == reported);
  CHECK(bench.counts().passed >= 14);
  CHECK(bench.counts().failed == reported - 2);
}

TEST_CASE("probes: a guest that writes or sends between two failed pings is busy, not dead") {
  AgentScript replies;
  Bench bench;
  replies.pings = {unresponsive()};
  replies.outputs = {{10, 5}, {10, 5}, {11, 5}, {11, 5}, {11, 6}, {11, std::nullopt}, {9, 9}};
  replies.play(bench.agent);
  bench.start();
  bench.prober->watch(agent_request(vm(1)));
  // The first sample has no predecessor. A counter that is missing, or that decreases because a
  // disk was replaced, does not count as activity.
  CHECK(bench.sink.outcomes(vm(1), 8) ==
        Outcomes{kFailed, kFailed, kBusy, kFailed, kBusy, kFailed, kFailed, kFailed});
  CHECK(bench.counts().busy == 2);
}

TEST_CASE("probes: I/O from before the agent's last reply does not count as activity") {
  AgentScript replies;
  Bench bench;
  replies.pings = {unresponsive(), AgentAlive{}, unresponsive(), unresponsive()};
  replies.outputs = {{5, 5}, {7, 7}, {9, 9}};
  replies.play(bench.agent);
  bench.start();
  bench.prober->watch(agent_request(vm(1)));
  CHECK(bench.sink.outcomes(vm(1), 4) == Outcomes{kFailed, kPassed, kFailed, kFailed});
}

TEST_CASE("probes: without I/O counters, an unresponsive agent is a failure") {
  Bench bench;
  bench.agent.on_ping = [](VmId) { return unresponsive(); };
  bench.agent.on_output = [](VmId) { return not_sent(); };
  bench.start();
  bench.prober->watch(agent_request(vm(1)));
  CHECK(bench.sink.outcomes(vm(1), 3) == Outcomes{kFailed, kFailed, kFailed});
  CHECK(contains(bench.sink.first(vm(1)).detail, "agent not connected"));
}

TEST_CASE("probes: a frozen guest and an unreachable libvirt are counted but not reported") {
  bool turn = false;
  Bench bench;
  bench.agent.on_ping = [&turn](VmId) {
    turn = !turn;
    return turn ? frozen() : not_sent();
  };
  bench.start();
  bench.prober->watch(agent_request(vm(1)));
  REQUIRE(eventually([&] { return bench.counts().inconclusive >= 6; }));
  CHECK(bench.sink.checked(vm(1)).empty());
  // An agent that replies with an error is alive.
  bench.agent.change([](FakeAgent& a) { a.on_ping = [](VmId) { return rejected("disabled"); }; });
  CHECK(bench.sink.first(vm(1)).outcome == kPassed);
}

TEST_CASE("probes: a timeout during a stall of the prober is not reported, and is retried") {
  Server server([](int fd) { wait_for_close(fd); });
  std::atomic<bool> stalled{false};
  std::atomic<int> attempts_at_first_failure{0};
  Bench bench;
  // The sink stalls the prober's thread once, while the second guest's probe is in progress.
  bench.sink.on_post = [&](const ProberEvent& event) {
    if (!std::holds_alternative<GuestChecked>(event)) return;
    const auto& checked = std::get<GuestChecked>(event);
    if (checked.vm == vm(1) && !stalled.exchange(true)) std::this_thread::sleep_for(2s);
    if (checked.vm == vm(2) && attempts_at_first_failure == 0) {
      attempts_at_first_failure = server.served.load();
    }
  };
  bench.agent.on_ping = [](VmId) { return not_sent(); };
  bench.start(quick(1000ms));
  bench.prober->watch(agent_request(vm(1)));
  bench.prober->watch(watch_request(vm(2), 1, {probe(ProbeKind::http, server.port, 1500ms)}));
  REQUIRE(eventually([&] { return server.served == 1; }));
  CHECK(bench.sink.checked(vm(2)).empty());
  const auto before = bench.counts().inconclusive;
  bench.agent.change([](FakeAgent& a) { a.on_ping = [](VmId) { return AgentAlive{}; }; });
  CHECK(bench.sink.first(vm(2)).outcome == kFailed);
  CHECK(stalled);
  CHECK(attempts_at_first_failure >= 2);
  CHECK(bench.counts().inconclusive > before);
}

TEST_CASE("probes: no result of an ended or replaced watch is reported") {
  Bench bench;
  bench.agent.on_ping = [](VmId) { return unresponsive(); };
  bench.start();
  bench.prober->watch(agent_request(vm(1), 1, 1ms));
  bench.prober->watch(agent_request(vm(2), 1, 1ms));
  (void)bench.sink.outcomes(vm(1), 3);
  bench.prober->watch(agent_request(vm(1), 2, 1ms));
  const auto old = bench.sink.checked(vm(1)).size();
  REQUIRE(eventually([&] { return bench.sink.checked(vm(1)).size() >= old + 5; }));
  const auto all = bench.sink.checked(vm(1));
  for (std::size_t i = old; i < all.size(); ++i) CHECK(all[i].watch == 2);
  bench.prober->unwatch({vm(1)});
  const auto reported = bench.sink.checked(vm(1)).size();
  const auto others = bench.sink.checked(vm(2)).size();
  REQUIRE(eventually([&] { return bench.sink.checked(vm(2)).size() >= others + 20; }));
  CHECK(bench.sink.checked(vm(1)).size() == reported);
  bench.prober->unwatch({vm(9)});
}

TEST_CASE("probes: the result gate drops the events of an old watch") {
  ResultSink sink;
  probes::ResultGate gate(sink);
  const auto old = gate.begin(vm(1));
  const auto now = gate.begin(vm(1));
  gate.post(vm(1), old, GuestChecked{vm(1), 1, "", kFailed, ""});
  CHECK(sink.checked(vm(1)).empty());
  gate.post(vm(1), now, GuestChecked{vm(1), 1, "", kFailed, ""});
  CHECK(sink.checked(vm(1)).size() == 1);
  gate.end(vm(1));
  gate.post(vm(1), now, GuestChecked{vm(1), 1, "", kFailed, ""});
  CHECK(sink.checked(vm(1)).size() == 1);
}

TEST_CASE("probes: four thousand checks are spread out and repeated beside hung ones") {
  constexpr unsigned kGuests = 3500;
  constexpr unsigned kServed = 500;
  constexpr auto kInterval = 2000ms;
  Server server(nullptr);
  Server hung([](int fd) { wait_for_close(fd); });
  std::map<VmId, std::vector<Clock::time_point>> pinged;  // under the agent's lock
  Bench bench;
  bench.agent.on_ping = [&pinged](VmId of) -> AgentReply<AgentAlive> {
    pinged[of].push_back(Clock::now());
    return AgentAlive{};
  };
  bench.agent.on_command = nullptr;  // exec hangs
  bench.start();
  const auto begun = Clock::now();
  for (unsigned i = 0; i < kGuests; ++i) bench.prober->watch(agent_request(vm(i), 1, kInterval));
  for (unsigned i = 0; i < kServed; ++i) {
    Probe tcp = probe(ProbeKind::tcp, server.port);
    tcp.interval = kInterval;
    bench.prober->watch(watch_request(vm(10000 + i), 1, {tcp}));
  }
  Probe exec = probe(ProbeKind::exec, 0, 600s);  // longer than the waits below
  exec.command = {"/bin/true"};
  bench.prober->watch(watch_request(vm(20000), 1, {exec}));
  bench.prober->watch(watch_request(vm(20001), 1, {probe(ProbeKind::http, hung.port, 600s)}));
  for (unsigned i = 0; i < kGuests; ++i) {
    REQUIRE(eventually([&] { return bench.agent.pinged(vm(i)) >= 2; }));
  }
  REQUIRE(eventually([&] { return server.served >= static_cast<int>(2 * kServed); }));
  CHECK(bench.sink.first(vm(10000 + kServed - 1)).outcome == kPassed);
  bench.prober.reset();
  std::size_t in_first_half = 0;
  for (const auto& [of, times] : pinged) {
    if (times.front() - begun < kInterval / 2) ++in_first_half;
  }
  // The first runs are spread over the interval. A slow machine can only lower this number.
  CHECK(in_first_half < kGuests * 2 / 3);
}

TEST_CASE("probes: the destructor does not wait for a probe, and no event follows it") {
  const test::TemporaryFolder home;
  const std::string& folder = home.path;
  Server hung([](int fd) { wait_for_close(fd); });
  Bench bench;
  bench.agent.on_ping = nullptr;
  bench.start();
  Probe script = probe(ProbeKind::script, 0, 60s);
  script.command = {"/bin/sh", "-c", "echo $$ > " + folder + "/pid; sleep 1000"};
  Probe http = probe(ProbeKind::http, hung.port, 60s);
  WatchGuest request = watch_request(vm(1), 1, {script, http});
  request.policy.guest_agent = GuestAgentCheck{20ms, 1s, 3, false};
  bench.prober->watch(request);
  pid_t pid = 0;
  REQUIRE(eventually([&] {
    std::ifstream(folder + "/pid") >> pid;
    return pid > 0 && hung.served == 1 && bench.agent.pinged(vm(1)) == 1;
  }));
  const auto begun = Clock::now();
  bench.prober.reset();
  CHECK(Clock::now() - begun < script.timeout / 2);
  CHECK(::kill(pid, 0) != 0);
  for (const auto& reply : bench.agent.kept) reply();  // the prober is gone
  CHECK(bench.sink.checked(vm(1)).empty());
}

}  // namespace guest_prober_test
