// Tests AgentFencer with agents that hang, crash, fork or print garbage. The result must be
// unknown, no process may remain, and no secret may be exposed.
#include <dirent.h>

#include "fencing/agent/agent_fencer.h"
#include "tests/support/catch.h"
#include "tests/unit/fencing/agent/fake_agents.h"

namespace agent_misbehaviour_test {

using namespace clusterd;
using namespace clusterd::agent;
using namespace clusterd::fence_test;

namespace {

// Returns the thread ids of this process.
std::set<std::string> threads() {
  std::set<std::string> found;
  for (const auto& task : std::filesystem::directory_iterator("/proc/self/task")) {
    found.insert(task.path().filename());
  }
  return found;
}

struct Fixture {
  const std::set<std::string> other_threads = threads();  // a sanitizer has one of its own
  FakeAgents agents;
  PowerSink sink;
  std::unique_ptr<AgentFencer> fencer =
      std::make_unique<AgentFencer>(sink, AgentFencerOptions{agents.folder, Duration(10)});

  std::uint64_t statuses = 0;

  PowerOperationEnded run(const DispatchPower& what) {
    fencer->operate(what);
    return sink.power(what.op.index.value);
  }
  std::vector<pid_t> pids(std::size_t count) {
    std::vector<pid_t> found;
    REQUIRE(eventually([&] {
      found.clear();
      std::istringstream in(agents.read("pids"));
      for (pid_t pid = 0; in >> pid;) found.push_back(pid);
      return found.size() >= count;
    }));
    return found;
  }
};

// Starts a child in the agent's process group, a grandchild, and a child in its own session.
const char* const kForkChildren = R"(
sleep 300 & echo $! >> pids
(sleep 300 & echo $! >> pids; wait) &
echo $! >> pids
setsid bash -c 'echo $$ >> pids; exec sleep 300' &
echo $$ >> pids
)";

Power query_status(Fixture& fixture, const std::string& body) {
  fixture.agents.agent("fence_odd", body);
  const auto ended = fixture.run(
      request(PowerOpKind::power_status, {{device("bmc", "fence_odd")}}, ++fixture.statuses));
  CHECK((ended.outcome == Outcome::done) == (ended.statuses.at("bmc") != Power::unknown));
  return ended.statuses.at("bmc");
}

}  // namespace

TEST_CASE_METHOD(Fixture, "fencer: a timeout kills the agent with all its descendants") {
  agents.agent("fence_breed",
               "[ $action = status ] && exit 1\n" + std::string(kForkChildren) + "wait");
  const auto ended =
      run(request(PowerOpKind::fence, {{device("bmc", "fence_breed", Duration(3500))}}, 1, 3));
  CHECK(ended.outcome == Outcome::unknown);
  CHECK(ended.statuses.at("bmc") == Power::unknown);
  CHECK(ended.detail.find("took longer than 3.5 s and was killed") != std::string::npos);
  for (const pid_t pid : pids(5)) {
    INFO(pid);
    CHECK(eventually([pid] { return !alive(pid); }));
  }
  CHECK(agents.count("off bmc") == 1);     // a timeout is not retried
  CHECK(agents.count("status bmc") == 4);  // but the last level is still verified
}

TEST_CASE_METHOD(Fixture, "fencer: an agent's process group is killed when the agent exits") {
  agents.agent("fence_litter", "sleep 300 & echo $! >> pids\ngood");
  CHECK(run(request(PowerOpKind::fence, {{device("bmc", "fence_litter")}})).outcome ==
        Outcome::done);
  for (const pid_t pid : pids(2)) CHECK(eventually([pid] { return !alive(pid); }));
}

TEST_CASE_METHOD(Fixture, "fencer: cancel kills the agent, gives unknown and starts no other") {
  agents.agent("fence_breed", std::string(kForkChildren) + "wait");
  agents.agent("fence_good", "good");
  const DispatchPower what = request(
      PowerOpKind::fence, {{device("bmc", "fence_breed")}, {device("pdu", "fence_good")}}, 1, 5);
  fencer->operate(what);
  const auto children = pids(5);
  fencer->cancel(what.op);
  const auto ended = sink.power();
  CHECK(ended.outcome == Outcome::unknown);
  CHECK(ended.detail == "cancelled");
  for (const pid_t pid : children) CHECK(eventually([pid] { return !alive(pid); }));
  fencer->cancel(what.op);  // no effect any more
  fencer->cancel(OpId{Epoch(9), LogIndex(9)});
  // Requests are processed in order, so both cancellations are done when this operation ends.
  CHECK(run(request(PowerOpKind::power_status, {{device("other", "fence_good")}}, 2)).outcome ==
        Outcome::done);
  CHECK(agents.count("off bmc") == 1);
  CHECK(agents.count("off pdu") == 0);
  CHECK(sink.count() == 2);
}

TEST_CASE_METHOD(Fixture, "fencer: cancel also reaches an operation between two attempts") {
  agents.agent("fence_fail", "exit 1");
  fencer = std::make_unique<AgentFencer>(sink, AgentFencerOptions{agents.folder, Duration(60000)});
  const DispatchPower what = request(PowerOpKind::fence, {{device("bmc", "fence_fail")}}, 1, 5);
  fencer->operate(what);
  REQUIRE(eventually([&] { return agents.count("end off bmc") == 1; }));
  fencer->cancel(what.op);
  CHECK(sink.power().outcome == Outcome::unknown);
  CHECK(agents.count("off bmc") == 1);
}

TEST_CASE_METHOD(Fixture, "fencer: destroying the fencer kills the running agents") {
  agents.agent("fence_breed", std::string(kForkChildren) + "wait");
  fencer->operate(request(PowerOpKind::fence, {{device("bmc", "fence_breed")}}));
  const auto children = pids(5);
  fencer.reset();
  for (const pid_t pid : children) CHECK(eventually([pid] { return !alive(pid); }));
  CHECK(sink.count() == 0);
}

TEST_CASE_METHOD(Fixture, "fencer: exit code 0 means on, and exit code 2 with OFF means off") {
  CHECK(query_status(*this, "echo Status: OFF; exit 2") == Power::off);
  CHECK(query_status(*this, "echo Status: ON; exit 0") == Power::on);
}

TEST_CASE_METHOD(Fixture, "fencer: any other exit code gives unknown") {
  const char* body = GENERATE("exit 1", "echo Status: OFF; exit 1", "echo Status: OFF; exit 3",
                              "exit 127", "head -c 300000 /dev/urandom; exit 1");
  CHECK(query_status(*this, body) == Power::unknown);
}

TEST_CASE_METHOD(Fixture, "fencer: a crash gives unknown, even after the agent printed OFF") {
  const char* body = GENERATE("echo Status: OFF; kill -SEGV $$", "kill -KILL $$", "kill -TERM $$");
  CHECK(query_status(*this, body) == Power::unknown);
}

// python3 exits with 2 if it cannot open its script, and a shell does so after a syntax error.
TEST_CASE_METHOD(Fixture, "fencer: exit code 2 of an interpreter's own error is not off") {
  const char* body = GENERATE("exit 2", "echo official offline offset >&2; exit 2",
                              "exec python3 /no/such/agent.py", "exec bash -c 'if'");
  CHECK(query_status(*this, body) == Power::unknown);
}

TEST_CASE_METHOD(Fixture, "fencer: an agent that cannot be executed fails without effect") {
  std::ofstream(agents.folder + "/fence_text") << "#!/no/such/interpreter\n";
  REQUIRE(::chmod((agents.folder + "/fence_text").c_str(), 0755) == 0);
  const auto ended = run(request(PowerOpKind::fence, {{device("bmc", "fence_text")}}));
  CHECK(ended.outcome == Outcome::failed_without_effect);
}

TEST_CASE_METHOD(Fixture, "fencer: an agent may close its input unread and print megabytes") {
  agents.agent("fence_good", "good");
  std::ofstream(agents.folder + "/fence_rude")
      << "#!/bin/bash\nexec 0<&-\nhead -c 5000000 /dev/zero | tr '\\0' 'x'\necho Status: OFF\nexit "
         "2\n";
  REQUIRE(::chmod((agents.folder + "/fence_rude").c_str(), 0755) == 0);
  const auto ended = run(request(PowerOpKind::power_status, {{device("bmc", "fence_rude")}}));
  CHECK(ended.statuses.at("bmc") == Power::off);
}

TEST_CASE_METHOD(Fixture, "fencer: a secret that the agent echoes is hidden") {
  agents.agent("fence_echo", "cat input input >&2; exit 1");
  NamedDevice bmc = device("bmc", "fence_echo");
  bmc.device.options["username"] = "admin";
  bmc.device.secrets["password"] = agents.secret("password", "tops3cret\n");
  const auto ended = run(request(PowerOpKind::power_status, {{bmc}}));
  INFO(ended.detail);
  CHECK(agents.read("input").find("password=tops3cret\n") != std::string::npos);
  CHECK(ended.detail.find("tops3cret") == std::string::npos);
  CHECK(ended.detail.find("password=[hidden]") != std::string::npos);
  CHECK(ended.detail.find("username=admin") != std::string::npos);

  RunFenceTest test;
  test.nodes["n1"] = {{bmc}};
  fencer->test(test);
  const std::string json = sink.test().json;
  CHECK(json.find("tops3cret") == std::string::npos);
  CHECK(json.find("[hidden]") != std::string::npos);
}

TEST_CASE_METHOD(Fixture, "fencer: an agent inherits no descriptor, signal mask or variable") {
  ::setenv("CLUSTERD_TEST_VARIABLE", "x", 1);
  agents.agent("fence_inspect", R"(
ls -l /proc/self/fd > fds
grep -E 'SigBlk|SigIgn' /proc/self/status > masks
env > variables
ps -o pid=,pgid=,sid= -p $$ > ids
echo $$ > me
good)");
  const int leaked = ::dup(1);  // without close-on-exec, as a library might
  CHECK(run(request(PowerOpKind::power_status, {{device("bmc", "fence_inspect")}})).outcome ==
        Outcome::done);
  ::close(leaked);
  ::unsetenv("CLUSTERD_TEST_VARIABLE");
  std::istringstream fds(agents.read("fds"));
  std::size_t open = 0;
  for (std::string line; std::getline(fds, line);) {
    if (line.find(" -> ") != line.npos) ++open;
  }
  CHECK(open == 4);  // the standard streams, and the directory that ls reads
  // The mask excludes the two lowest real-time signals, which glibc reserves and ignores.
  std::istringstream masks(agents.read("masks"));
  std::size_t checked = 0;
  for (std::string name, mask; masks >> name >> mask; ++checked) {
    CHECK((std::stoull(mask, nullptr, 16) & 0x7fffffff) == 0);
  }
  CHECK(checked == 2);
  CHECK(agents.read("variables").find("CLUSTERD_TEST_VARIABLE") == std::string::npos);
  int pid = 0;
  int group = 0;
  int session = 0;
  std::istringstream(agents.read("ids")) >> pid >> group >> session;
  CHECK(pid == group);
  CHECK(pid == session);
}

TEST_CASE_METHOD(Fixture, "fencer: the worker thread does not wake up while it is idle") {
  agents.agent("fence_good", "good");
  CHECK(run(request(PowerOpKind::power_status, {{device("bmc", "fence_good")}})).outcome ==
        Outcome::done);
  const auto switches = [this] {
    std::size_t sum = 0;
    for (const std::string& thread : threads()) {
      if (other_threads.contains(thread)) continue;
      std::ifstream status("/proc/self/task/" + thread + "/status");
      for (std::string line; std::getline(status, line);) {
        if (line.starts_with("voluntary_ctxt_switches:")) sum += std::stoul(line.substr(24));
      }
    }
    return sum;
  };
  std::this_thread::sleep_for(std::chrono::milliseconds(100));
  const std::size_t before = switches();
  std::this_thread::sleep_for(std::chrono::milliseconds(500));
  CHECK(switches() - before <= 1);
}

}  // namespace agent_misbehaviour_test
