// Tests exec probes, script probes and repair commands.
#include <signal.h>
#include <stdlib.h>

#include <atomic>
#include <filesystem>
#include <fstream>

#include "clusterd/base/text.h"
#include "clusterd/model/vm/guest_details.h"
#include "tests/support/temporary_folder.h"
#include "tests/unit/resource-agents/probes/fake_guest.h"

namespace command_probes_test {

using namespace clusterd;
using namespace clusterd::probe_test;

namespace {

constexpr auto kPassed = CheckOutcome::passed;
constexpr auto kFailed = CheckOutcome::failed;

// Simulates guest-exec in an agent. Access it only under the agent's lock.
struct Guest {
  int begun = 0;
  int reaped = 0;
  int max_alive = 0;
  int next_pid = 100;
  std::map<int, bool> alive;  // pid -> still running
  bool runs_on = false;       // commands do not end
  std::string end = R"("exitcode":0)";
  nlohmann::json last;

  libvirt::AgentReply<std::string> reply(const nlohmann::json& sent) {
    if (sent.at("execute") == "guest-exec") {
      last = sent;
      ++begun;
      alive[++next_pid] = true;
      max_alive = std::max(max_alive, static_cast<int>(alive.size()));
      return R"({"return":{"pid":)" + std::to_string(next_pid) + "}}";
    }
    const int pid = sent.at("arguments").at("pid");
    if (!alive.contains(pid)) return rejected("PID " + std::to_string(pid) + " does not exist");
    if (runs_on) return R"({"return":{"exited":false}})";
    alive.erase(pid);
    ++reaped;
    return R"({"return":{"exited":true,)" + end + "}}";
  }
};

struct GuestBench : Bench {
  Guest guest;

  GuestBench() {
    agent.on_command = [this](VmId, const nlohmann::json& sent) { return guest.reply(sent); };
  }
  ~GuestBench() { prober.reset(); }

  template <class T>
  T read(T Guest::*member) {
    const std::lock_guard lock(agent.mutex);
    return guest.*member;
  }
  void change_guest(const std::function<void(Guest&)>& how) {
    agent.change([&](FakeAgent&) { how(guest); });
  }
};

Probe exec_probe(Duration timeout = 10s) {
  Probe exec = probe(ProbeKind::exec, 0, timeout);
  exec.command = {"/bin/check", "--fast", "a b"};
  return exec;
}

GuestChecked exec_result(const std::string& end) {
  GuestBench bench;
  bench.guest.end = end;
  const auto result = bench.first_of(exec_probe());
  CHECK(result.detail.size() <= 200);
  CHECK(is_utf8(result.detail));
  CHECK_FALSE(has_control(result.detail));
  return result;
}

WatchGuest repair_request(Duration timeout = 10s) {
  WatchGuest request = watch_request(vm(1), 4, {});
  request.policy.repair = {"/bin/fix"};
  request.policy.repair_timeout = timeout;
  return request;
}

Probe script_probe(const std::string& text, Duration timeout = 10s) {
  Probe script = probe(ProbeKind::script, 0, timeout);
  script.command = {"/bin/sh", "-c", text};
  return script;
}

}  // namespace

TEST_CASE("probes: exec passes with exit code 0, and the command is reaped") {
  GuestBench bench;
  CHECK(bench.first_of(exec_probe()).outcome == kPassed);
  REQUIRE(eventually([&] { return bench.read(&Guest::reaped) >= 5; }));
  CHECK(bench.sink.checked(vm(1)).size() == 1);
  CHECK(bench.read(&Guest::max_alive) == 1);
  const auto sent = bench.read(&Guest::last).at("arguments");
  CHECK(sent.at("path") == "/bin/check");
  CHECK(sent.at("arg") == nlohmann::json({"--fast", "a b"}));
  CHECK(sent.at("capture-output") == true);
}

TEST_CASE("probes: exec fails on another exit code or a signal, with the end of the output") {
  // "disk full\n"
  const auto code = exec_result(R"("exitcode":3,"out-data":"b2sK","err-data":"ZGlzayBmdWxsCg==")");
  CHECK(code.outcome == kFailed);
  CHECK(code.detail == "exit code 3: disk full");
  const auto signal = exec_result(R"("signal":9)");
  CHECK(signal.outcome == kFailed);
  CHECK(signal.detail == "killed by signal 9");
}

TEST_CASE("probes: exec tolerates huge and malformed replies") {
  const auto big =
      exec_result(R"("exitcode":1,"out-data":")" + std::string(10'000'000, '/') + "\"");
  CHECK(big.outcome == kFailed);
  CHECK(contains(big.detail, "exit code 1: ???"));
  CHECK(exec_result(R"("exitcode":0,"out-data":"=#!\u0000","x":[[[]]])").outcome == kPassed);
  CHECK(exec_result(R"("exitcode":99999999999)").outcome == kFailed);
  CHECK(exec_result("\"exitcode\":\"0\"").outcome == kFailed);
  CHECK(exec_result("\"exitcode\":null").outcome == kFailed);
  CHECK(exec_result("\xff\xfe").outcome == kFailed);
  CHECK(exec_result("\"a\":" + std::string(1'000'000, '[')).outcome == kFailed);
}

TEST_CASE("probes: a hung exec fails at each interval, runs only once and is finally reaped") {
  GuestBench bench;
  bench.guest.runs_on = true;
  const auto result = bench.first_of(exec_probe(60ms));
  CHECK(result.outcome == kFailed);
  CHECK(result.detail == "timed out after 0.06 s");
  REQUIRE(eventually([&] { return bench.sink.checked(vm(1)).size() >= 4; }));
  CHECK(bench.sink.checked(vm(1))[2].detail == "the previous run has not finished");
  CHECK(bench.read(&Guest::begun) == 1);
  bench.change_guest([](Guest& guest) { guest.runs_on = false; });
  REQUIRE(eventually([&] { return bench.sink.checked(vm(1)).back().outcome == kPassed; }));
  CHECK(bench.read(&Guest::begun) >= 2);
  CHECK(bench.read(&Guest::max_alive) == 1);
}

TEST_CASE("probes: exec of an ended watch is reaped, and a new watch waits for it") {
  GuestBench bench;
  bench.guest.runs_on = true;
  bench.start();
  bench.prober->watch(watch_request(vm(1), 1, {exec_probe()}));
  REQUIRE(eventually([&] { return bench.read(&Guest::begun) == 1; }));
  bench.prober->watch(watch_request(vm(1), 2, {exec_probe(60ms)}));
  const auto result = bench.sink.first(vm(1));
  CHECK(result.watch == 2);
  CHECK(result.detail == "the previous run has not finished");
  CHECK(bench.read(&Guest::begun) == 1);
  bench.prober->unwatch({vm(1)});
  bench.change_guest([](Guest& guest) { guest.runs_on = false; });
  CHECK(eventually([&] { return bench.read(&Guest::reaped) == 1; }));
  CHECK(bench.read(&Guest::begun) == 1);
}

TEST_CASE("probes: exec recovers after the agent has lost the command") {
  GuestBench bench;
  bench.guest.runs_on = true;
  (void)bench.first_of(exec_probe(60ms));
  bench.change_guest([](Guest& guest) {  // the guest was reset
    guest.alive.clear();
    guest.runs_on = false;
  });
  CHECK(eventually([&] { return bench.sink.checked(vm(1)).back().outcome == kPassed; }));
}

TEST_CASE("probes: exec fails if the agent is unresponsive, and is unknown if it is rejected") {
  Bench bench;
  bench.agent.on_command = [](VmId of, const nlohmann::json&) -> libvirt::AgentReply<std::string> {
    if (of == vm(1)) return unresponsive();
    if (of == vm(2)) return rejected("guest-exec has been disabled");
    if (of == vm(3)) return frozen();
    return not_sent();
  };
  bench.start();
  for (unsigned i = 1; i <= 4; ++i) bench.prober->watch(watch_request(vm(i), 1, {exec_probe()}));
  CHECK(bench.sink.first(vm(1)).outcome == kFailed);
  CHECK(bench.sink.first(vm(1)).lacks_agent);
  CHECK(bench.sink.first(vm(2)).outcome == CheckOutcome::unknown);
  CHECK(contains(bench.sink.first(vm(2)).detail, "has been disabled"));
  REQUIRE(eventually([&] { return bench.counts().inconclusive >= 10; }));
  CHECK(bench.sink.checked(vm(3)).empty());
  CHECK(bench.sink.checked(vm(4)).empty());
}

TEST_CASE("probes: an exec that a freeze interrupts is neither reported nor run twice") {
  bool thaw = false;
  GuestBench bench;
  bench.guest.runs_on = true;
  bench.agent.on_command = [&](VmId,
                               const nlohmann::json& sent) -> libvirt::AgentReply<std::string> {
    if (sent.at("execute") != "guest-exec" && !thaw) return frozen();
    return bench.guest.reply(sent);
  };
  bench.start();
  bench.prober->watch(watch_request(vm(1), 1, {exec_probe()}));
  REQUIRE(eventually([&] { return bench.counts().inconclusive >= 4; }));
  CHECK(bench.sink.checked(vm(1)).empty());
  CHECK(bench.read(&Guest::begun) == 1);
  bench.change_guest([&](Guest& guest) {
    guest.runs_on = false;
    thaw = true;
  });
  CHECK(bench.sink.first(vm(1)).outcome == kPassed);
  CHECK(bench.read(&Guest::max_alive) == 1);
}

TEST_CASE("probes: a script passes with exit code 0 and receives only clusterd's environment") {
  const test::TemporaryFolder folder;
  Bench bench;
  ::setenv("CLUSTERD_SECRET", "x", 1);
  const auto result = bench.first_of(script_probe("env > " + folder.path + "/new; mv " +
                                                  folder.path + "/new " + folder.path + "/env"));
  ::unsetenv("CLUSTERD_SECRET");
  INFO(result.detail);
  CHECK(result.outcome == kPassed);
  std::ifstream file(folder.path + "/env");
  const std::string environment(std::istreambuf_iterator<char>(file), {});
  CHECK(contains(environment, "CLUSTERD_VM=web\n"));
  CHECK(contains(environment, "CLUSTERD_VM_UUID=" + vm(1).str() + "\n"));
  CHECK(contains(environment, "CLUSTERD_ADDRESS=127.0.0.1\n"));
  CHECK(contains(environment, "PATH=/"));
  CHECK_FALSE(contains(environment, "CLUSTERD_SECRET"));
}

TEST_CASE("probes: a script passes with the OCF exit codes of a running service") {
  Bench bench;
  bench.start();
  const std::vector<std::pair<int, CheckOutcome>> ends{
      {8, kPassed}, {190, kPassed}, {191, kPassed}, {7, kFailed}, {9, kFailed}};
  for (unsigned i = 0; i < ends.size(); ++i) {
    bench.prober->watch(
        watch_request(vm(i), 1, {script_probe("exit " + std::to_string(ends[i].first))}));
  }
  for (unsigned i = 0; i < ends.size(); ++i) {
    INFO(ends[i].first);
    CHECK(bench.sink.first(vm(i)).outcome == ends[i].second);
  }
}

TEST_CASE("probes: a script fails on any other exit, with the end of its output") {
  Bench bench;
  bench.start();
  const std::string fails = "echo $((1233 + 1)); echo 'no \033db' >&2; exit 7";
  bench.prober->watch(watch_request(vm(1), 1, {script_probe(fails)}));
  bench.prober->watch(watch_request(vm(2), 1, {script_probe("kill -9 $$")}));
  Probe missing = probe(ProbeKind::script);
  missing.command = {"/nowhere/check"};
  bench.prober->watch(watch_request(vm(3), 1, {missing}));
  CHECK(bench.sink.first(vm(1)).outcome == kFailed);
  CHECK(bench.sink.first(vm(1)).detail == "exit code 7: 1234 / no ?db");
  CHECK(bench.sink.first(vm(2)).outcome == kFailed);
  CHECK(contains(bench.sink.first(vm(2)).detail, "killed by signal 9"));
  CHECK(bench.sink.first(vm(3)).outcome == CheckOutcome::unknown);
  CHECK(contains(bench.sink.first(vm(3)).detail, "not started: /nowhere/check"));
  bench.prober->watch(watch_request(vm(4), 1, {script_probe("/nowhere/pg_isready")}));
  CHECK(bench.sink.first(vm(4)).outcome == CheckOutcome::unknown);
}

TEST_CASE("probes: the reads and writes of a guest are sampled while a check has not passed") {
  std::atomic<std::uint64_t> requests{0};
  Bench bench;
  bench.sink.on_post = [&](const ProberEvent& event) {
    const auto* sample = std::get_if<GuestDisksSampled>(&event);
    if (sample != nullptr) requests = sample->requests.value_or(0);
  };
  bench.agent.on_output = [](VmId) { return libvirt::GuestIoCounters{3, 100, 40}; };
  bench.start();
  bench.prober->watch(watch_request(vm(1), 1, {script_probe("exit 1")}));
  CHECK(eventually([&] { return requests == 43; }));
}

TEST_CASE("probes: the output of a script does not repeat its arguments") {
  Probe script = script_probe("echo \"$1 ${2#-p} ${3#*:*:}\"; exit 1");
  script.command.insert(script.command.end(), {"sh", "a!b?", "-ps3cret", "http://u:t0ken@h"});
  CHECK(Bench().first_of(script).detail == "exit code 1: [hidden] [hidden] [hidden]@h");
}

TEST_CASE("probes: a script that any user can edit is not run, and its result is unknown") {
  const test::TemporaryFolder folder;
  const std::string file = folder.path + "/check";
  std::ofstream(file) << "#!/bin/sh\ntouch " << file << ".ran\n";
  std::filesystem::permissions(file, std::filesystem::perms::all);
  Probe script = probe(ProbeKind::script);
  script.command = {file};
  CHECK(Bench().first_of(script).outcome == CheckOutcome::unknown);
  CHECK_FALSE(std::filesystem::exists(file + ".ran"));
}

TEST_CASE("probes: a probe without a command fails") {
  Bench bench;
  bench.start();
  Probe exec = probe(ProbeKind::exec);
  exec.name = "q";
  bench.prober->watch(watch_request(vm(1), 1, {probe(ProbeKind::script), exec}));
  CHECK(bench.sink.outcomes(vm(1), 2) == std::vector<CheckOutcome>{kFailed, kFailed});
  CHECK(bench.sink.first(vm(1)).detail == "the probe has no command");
}

TEST_CASE("probes: a script that hangs is killed with its children") {
  const test::TemporaryFolder folder;
  Bench bench;
  const auto result =
      bench.first_of(script_probe("setsid sleep 1000 & echo $! $$ > " + folder.path + "/new; mv " +
                                      folder.path + "/new " + folder.path + "/$$; wait",
                                  1000ms));
  CHECK(result.outcome == kFailed);
  CHECK(result.detail == "timed out after 1 s and was killed");
  bench.prober.reset();
  int scripts = 0;
  for (const auto& file : std::filesystem::directory_iterator(folder.path)) {
    pid_t child = 0;
    pid_t script = 0;
    std::ifstream(file.path()) >> child >> script;
    if (file.path().filename() == "new") continue;
    ++scripts;
    CHECK(eventually([&] { return ::kill(child, 0) != 0 && ::kill(script, 0) != 0; }));
  }
  CHECK(scripts >= 1);
}

TEST_CASE("probes: a script's endless output is read and dropped") {
  Bench bench;
  const auto result = bench.first_of(script_probe("yes 'endless output'", 500ms));
  CHECK(result.outcome == kFailed);
  CHECK(contains(result.detail, "killed"));
}

TEST_CASE("probes: scripts beyond the concurrency limit are inconclusive") {
  Bench bench;
  probes::GuestProberOptions options = quick();
  options.scripts = 1;
  bench.start(options);
  bench.prober->watch(watch_request(vm(1), 1, {script_probe("sleep 1000", 600s)}));
  bench.prober->watch(watch_request(vm(2), 1, {script_probe("sleep 1000", 600s)}));
  REQUIRE(eventually([&] { return bench.counts().inconclusive >= 3; }));
  CHECK(bench.sink.checked(vm(1)).empty());
  CHECK(bench.sink.checked(vm(2)).empty());
}

TEST_CASE("probes: a repair runs the policy's command in the guest") {
  GuestBench bench;
  bench.start();
  bench.prober->watch(repair_request());
  bench.prober->repair({vm(1), 3});  // an older watch: ignored
  bench.prober->repair({vm(2), 4});  // not watched: ignored
  bench.prober->repair({vm(1), 4});
  REQUIRE(eventually([&] { return !bench.sink.repaired().empty(); }));
  CHECK(bench.sink.repaired().front().ok);
  CHECK(bench.sink.repaired().front().watch == 4);
  CHECK(bench.read(&Guest::last).at("arguments").at("path") == "/bin/fix");
  bench.change_guest([](Guest& guest) { guest.end = R"("exitcode":1,"out-data":"bm8=")"; });
  bench.prober->repair({vm(1), 4});
  REQUIRE(eventually([&] { return bench.sink.repaired().size() == 2; }));
  CHECK_FALSE(bench.sink.repaired().back().ok);
  CHECK(bench.sink.repaired().back().detail == "exit code 1: no");
  CHECK(bench.read(&Guest::begun) == 2);
}

TEST_CASE("probes: tracked addresses are parsed, bounded, posted once and withdrawn") {
  std::vector<std::string> reported{"\x1b[2J", "2001:DB8:0::1", "2001:db8::1", "010.0.0.1"};
  for (int i = 0; i < 200; ++i) reported.push_back("192.0.2." + std::to_string(i));
  std::vector<std::vector<std::string>> posted;
  std::atomic<int> count = 0;
  Bench bench;
  bench.agent.on_addresses = [&](VmId) { return reported; };
  bench.sink.on_post = [&](const ProberEvent& event) {
    if (const auto* changed = std::get_if<GuestAddressesChanged>(&event)) {
      posted.push_back(changed->addresses);
      ++count;
    }
  };
  bench.start();
  bench.prober->watch(agent_request(vm(1)));
  bench.prober->track_addresses({vm(1), 1});
  REQUIRE(eventually([&] { return bench.agent.lookups >= 3; }));
  const auto fail_with = [&](const libvirt::AgentFailure& failure) {
    bench.agent.change(
        [&](FakeAgent& agent) { agent.on_ping = [failure](VmId) { return failure; }; });
    const int pings = bench.agent.pinged(vm(1));
    REQUIRE(eventually([&] { return bench.agent.pinged(vm(1)) > pings + 10; }));
  };
  fail_with(frozen());
  CHECK(count == 1);
  const int lookups = bench.agent.lookups;
  fail_with(unresponsive());
  CHECK(bench.agent.lookups == lookups);
  bench.prober.reset();
  REQUIRE(posted.size() == 2);
  CHECK(posted[0].size() == kMaxGuestAddresses);
  CHECK(posted[0].at(0) == "2001:db8::1");
  CHECK(posted[0].at(1) == "192.0.2.0");
  CHECK(posted[1].empty());
}

TEST_CASE("probes: only two pings that can merely raise an alarm wait for hung agents") {
  Server server(nullptr);
  Bench bench;
  bench.agent.on_ping = [](VmId) { return unresponsive(); };
  bench.start();
  for (unsigned n = 1; n <= 8; ++n) {
    WatchGuest request = agent_request(vm(n));
    request.policy.guest_agent->timeout = 1h;
    if (n > 1) request.policy.on_unhealthy = OnUnhealthy::alert;
    bench.prober->watch(request);
    CHECK(bench.sink.first(vm(n)).outcome == CheckOutcome::failed);
  }
  bench.agent.change([](FakeAgent& agent) { agent.on_ping = nullptr; });
  // This probe counts ten intervals.
  bench.prober->watch(watch_request(vm(9), 1, {probe(ProbeKind::tcp, server.port)}));
  REQUIRE(eventually([&] { return server.served >= 10; }));
  bench.agent.change([](FakeAgent& agent) { CHECK(agent.kept.size() == 3); });
}

TEST_CASE("probes: a command runs in a guest that is not watched") {
  std::atomic<int> succeeded = 0;
  GuestBench bench;
  bench.sink.on_post = [&](const ProberEvent& event) {
    const auto* ended = std::get_if<GuestCommandEnded>(&event);
    if (ended != nullptr && ended->ok && ended->vm == vm(1)) ++succeeded;
  };
  bench.start();
  bench.prober->run({vm(1), {"/bin/readdress", "south"}, 5s});
  REQUIRE(eventually([&] { return succeeded == 1; }));
  CHECK(bench.read(&Guest::last).at("arguments").at("arg").at(0) == "south");
}

TEST_CASE("probes: a repair reports its result once, at its timeout at the latest") {
  Bench bench;
  bench.agent.on_command = nullptr;  // the agent never replies
  bench.start();
  bench.prober->watch(repair_request(100ms));
  bench.prober->repair({vm(1), 4});
  REQUIRE(eventually([&] { return !bench.sink.repaired().empty(); }));
  CHECK_FALSE(bench.sink.repaired().front().ok);
  CHECK(bench.sink.repaired().front().detail == "timed out after 0.1 s");
  bench.agent.change([](FakeAgent& agent) {
    for (const auto& reply : agent.kept) reply();
  });
  WatchGuest bare = repair_request();
  bare.watch = 5;
  bare.policy.repair.clear();
  bench.prober->watch(bare);
  bench.prober->repair({vm(1), 5});
  REQUIRE(eventually([&] { return bench.sink.repaired().size() == 2; }));
  CHECK_FALSE(bench.sink.repaired().back().ok);
  CHECK(bench.sink.repaired().back().watch == 5);
}

}  // namespace command_probes_test
