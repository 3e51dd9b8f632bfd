// Tests the fence, power status, power-on and fence test operations of AgentFencer.
#include "fencing/agent/agent_fencer.h"

#include "fencing/agent/fence_test.h"
#include "tests/support/catch.h"
#include "tests/unit/fencing/agent/fake_agents.h"

namespace agent_fencer_test {

using namespace clusterd;
using namespace clusterd::agent;
using namespace clusterd::fence_test;

namespace {

using Calls = std::vector<std::string>;

struct Fixture {
  FakeAgents agents;
  PowerSink sink;
  AgentFencer fencer{sink, {agents.folder, Duration(10)}};

  PowerOperationEnded run(const DispatchPower& what) {
    fencer.operate(what);
    return sink.power(what.op.index.value);
  }
};

}  // namespace

TEST_CASE_METHOD(Fixture, "fencer: a fence runs off and then verifies the status") {
  agents.agent("fence_good", "good");
  const auto ended = run(request(PowerOpKind::fence, {{device("bmc", "fence_good")}}));
  CHECK(ended.outcome == Outcome::done);
  CHECK(ended.target == NodeId(3));
  CHECK(ended.level == Calls{"bmc"});
  CHECK(ended.statuses == std::map<std::string, Power>{{"bmc", Power::off}});
  CHECK(ended.detail == "");
  CHECK(agents.calls() == Calls{"off bmc", "end off bmc", "status bmc", "end status bmc"});
  CHECK(agents.read("input").starts_with("dev=bmc\nnodename=n3\naction=off\n"));
}

TEST_CASE_METHOD(Fixture, "fencer: a host that is already off is fenced even if off fails") {
  agents.agent("fence_picky", "if [ $action = off ]; then echo already off >&2; exit 1; fi\ngood");
  agents.state("bmc", "off");
  CHECK(run(request(PowerOpKind::fence, {{device("bmc", "fence_picky")}})).outcome ==
        Outcome::done);
}

TEST_CASE_METHOD(Fixture, "fencer: a successful off is not a fence while the power stays on") {
  agents.agent("fence_liar", "if [ $action = off ]; then exit 0; fi\ngood");
  const auto ended = run(request(PowerOpKind::fence, {{device("bmc", "fence_liar")}}, 1, 2));
  CHECK(ended.outcome == Outcome::unknown);
  CHECK(ended.statuses.at("bmc") == Power::on);
  CHECK(ended.detail == "bmc still reports \"on\"");
  CHECK(agents.count("status bmc") == 3);  // a device may lag behind, so the pass is repeated
  CHECK(agents.count("off bmc") == 1);
}

TEST_CASE_METHOD(Fixture,
                 "fencer: all devices of a level must report off in one pass after the last off") {
  agents.agent("fence_slow", "if [ $action = off ]; then sleep 0.3; fi\ngood");
  agents.agent("fence_good", "good");
  const auto ended = run(request(PowerOpKind::fence,
                                 {{device("pdu-a", "fence_good"), device("pdu-b", "fence_slow")}}));
  CHECK(ended.outcome == Outcome::done);
  CHECK(ended.level == Calls{"pdu-a", "pdu-b"});
  const Calls calls = agents.calls();
  const auto at = [&](const std::string& call) {
    return std::find(calls.begin(), calls.end(), call) - calls.begin();
  };
  CHECK(at("end off pdu-b") < at("status pdu-a"));
  CHECK(at("end off pdu-b") < at("status pdu-b"));
}

TEST_CASE_METHOD(
    Fixture, "fencer: a fence fails, and the whole pass is repeated, if one supply is on again") {
  // The status call of pdu-b switches pdu-a on, as an operator might. The two queries run
  // concurrently, so the agent of pdu-a waits for that.
  agents.agent("fence_a",
               "if [ $action = status ]; then\n"
               "  until grep -q on state.pdu-a; do sleep 0.01; done\n"
               "fi\ngood");
  agents.agent("fence_b", "if [ $action = status ]; then echo on > state.pdu-a; fi\ngood");
  const auto ended = run(request(PowerOpKind::fence,
                                 {{device("pdu-a", "fence_a"), device("pdu-b", "fence_b")}}, 1, 1));
  CHECK(ended.outcome == Outcome::unknown);
  CHECK(agents.count("status pdu-a") == 2);
  CHECK(agents.count("status pdu-b") == 2);
}

TEST_CASE_METHOD(Fixture, "fencer: when a level fails the next one is tried") {
  agents.agent("fence_dead", "echo unreachable >&2; exit 1");
  agents.agent("fence_good", "good");
  const auto ended = run(request(PowerOpKind::fence,
                                 {{device("bmc", "fence_dead")},
                                  {device("pdu-a", "fence_good"), device("pdu-b", "fence_good")}}));
  CHECK(ended.outcome == Outcome::done);
  CHECK(ended.level == Calls{"pdu-a", "pdu-b"});
  CHECK(ended.statuses == std::map<std::string, Power>{{"bmc", Power::unknown},
                                                       {"pdu-a", Power::off},
                                                       {"pdu-b", Power::off}});
}

TEST_CASE_METHOD(Fixture,
                 "fencer: after a timeout the next level is tried without a status query") {
  agents.agent("fence_mute", "sleep 60");
  agents.agent("fence_good", "good");
  const auto ended = run(request(
      PowerOpKind::fence,
      {{device("bmc", "fence_mute", Duration(2000))}, {device("pdu", "fence_good")}}, 1, 2));
  CHECK(ended.outcome == Outcome::done);
  CHECK(agents.count("off bmc") == 1);
  CHECK(agents.count("status bmc") == 0);
}

TEST_CASE_METHOD(Fixture, "fencer: a fence without levels, or with an empty level, fails") {
  auto ended = run(request(PowerOpKind::fence, {}));
  CHECK(ended.outcome == Outcome::failed_without_effect);
  CHECK(ended.detail == "no fence device is declared for n3");
  ended = run(request(PowerOpKind::fence, {{}}, 2));
  CHECK(ended.outcome == Outcome::failed_without_effect);
  CHECK(ended.level.empty());
}

TEST_CASE_METHOD(Fixture, "fencer: a transient failure is retried as often as requested") {
  agents.agent("fence_flaky", R"(
echo x >> tries.$action
if [ $(wc -l < tries.$action) -le 2 ]; then echo busy >&2; exit 1; fi
good)");
  auto ended = run(request(PowerOpKind::fence, {{device("bmc", "fence_flaky")}}, 1, 2));
  CHECK(ended.outcome == Outcome::done);
  CHECK(agents.count("off bmc") == 3);
  CHECK(agents.count("status bmc") == 3);
}

TEST_CASE_METHOD(Fixture, "fencer: a device may have its own number of retries") {
  agents.agent("fence_flaky", R"(
echo x >> tries.$dev.$action
if [ $(wc -l < tries.$dev.$action) -le 2 ]; then echo busy >&2; exit 1; fi
good)");
  agents.agent("fence_good", "good");
  NamedDevice patient = device("patient", "fence_flaky");
  patient.device.retries = 2;
  CHECK(run(request(PowerOpKind::fence, {{patient}}, 1, 0)).outcome == Outcome::done);
  NamedDevice hasty = device("hasty", "fence_flaky");
  hasty.device.retries = 0;
  const auto ended =
      run(request(PowerOpKind::fence, {{hasty}, {device("pdu", "fence_good")}}, 2, 5));
  CHECK(ended.level == Calls{"pdu"});
  CHECK(agents.count("off hasty") == 1);
}

TEST_CASE_METHOD(Fixture, "fencer: a timeout gives unknown and is not retried") {
  agents.agent("fence_mute", "sleep 60");
  NamedDevice mute = device("bmc", "fence_mute", Duration(2000));
  mute.device.retries = 3;
  const auto ended = run(request(PowerOpKind::fence, {{mute}}));
  CHECK(ended.outcome == Outcome::unknown);
  CHECK(ended.statuses.at("bmc") == Power::unknown);
  CHECK(agents.count("off bmc") == 1);
}

TEST_CASE_METHOD(Fixture, "fencer: a fence fails without effect if no agent can be started") {
  agents.agent("fence_good", "good");
  NamedDevice bad = device("bmc", "fence_good");
  bad.device.secrets["password"] = agents.secret("open", "x", 0644);
  auto ended = run(request(PowerOpKind::fence, {{bad}, {device("pdu", "fence_absent")}}, 1, 3));
  CHECK(ended.outcome == Outcome::failed_without_effect);
  CHECK(ended.detail.find("group or others") != std::string::npos);
  CHECK(ended.detail.find("fence_absent is not installed") != std::string::npos);
  CHECK(agents.calls().empty());
}

TEST_CASE_METHOD(Fixture,
                 "fencer: a status query changes nothing, and reports the first level with power") {
  agents.agent("fence_good", "good");
  agents.agent("fence_dead", "exit 1");
  agents.state("b", "off");
  auto ended = run(request(
      PowerOpKind::power_status,
      {{device("a", "fence_good"), device("b", "fence_good")}, {device("c", "fence_good")}}));
  CHECK(ended.outcome == Outcome::done);
  CHECK(ended.level == Calls{"a", "b"});
  CHECK(ended.statuses == std::map<std::string, Power>{{"a", Power::on}, {"b", Power::off}});
  CHECK(agents.calls().size() == 6);

  ended = run(request(PowerOpKind::power_status,
                      {{device("a", "fence_good"), device("d", "fence_dead")}}, 2, 1));
  CHECK(ended.outcome == Outcome::unknown);
  CHECK(ended.statuses.at("a") == Power::on);
  CHECK(ended.statuses.at("d") == Power::unknown);
  CHECK(agents.count("status a") == 2);  // once per operation; only d was retried
  CHECK(agents.count("status d") == 2);
  CHECK(ended.detail == "d: status ended with exit code 1");
}

TEST_CASE_METHOD(Fixture, "fencer: a status query ends at the first level that is off") {
  agents.agent("fence_good", "good");
  agents.agent("fence_dead", "exit 1");
  agents.state("c", "off");
  const auto ended = run(request(PowerOpKind::power_status, {{device("a", "fence_dead")},
                                                             {device("b", "fence_good")},
                                                             {device("c", "fence_good")},
                                                             {device("d", "fence_good")}}));
  CHECK(ended.outcome == Outcome::done);
  CHECK(ended.level == Calls{"c"});
  CHECK(ended.statuses.at("b") == Power::on);
  CHECK(ended.statuses.at("c") == Power::off);
  CHECK(agents.count("status d") == 0);
}

TEST_CASE_METHOD(Fixture, "fencer: two outlets of one PDU are switched one at a time") {
  agents.agent("fence_pdu",
               "mkdir login || { touch refused; exit 1; }\nsleep 0.02\nrmdir login\ngood");
  NamedDevice a = device("pdu-n3-a", "fence_pdu");
  NamedDevice b = device("pdu-n3-b", "fence_pdu");
  a.device.options.insert({{"ip", "192.0.2.20"}, {"plug", "1"}});
  b.device.options.insert({{"ip", "192.0.2.20"}, {"plug", "2"}});
  const auto ended = run(request(PowerOpKind::fence, {{a, b}}, 1));
  CHECK(ended.outcome == Outcome::done);
  CHECK(ended.level == Calls{"pdu-n3-a", "pdu-n3-b"});
  CHECK(ended.statuses ==
        std::map<std::string, Power>{{"pdu-n3-a", Power::off}, {"pdu-n3-b", Power::off}});
  CHECK(run(request(PowerOpKind::power_on, {{a, b}}, 2)).outcome == Outcome::done);
  CHECK(agents.read("state.pdu-n3-a") == "on\n");
  CHECK(agents.read("state.pdu-n3-b") == "on\n");
  CHECK_FALSE(std::filesystem::exists(agents.folder + "/refused"));
}

TEST_CASE_METHOD(Fixture, "fencer: a host whose BMC has no power is switched on by its outlet") {
  agents.agent("fence_mute", "sleep 60");
  agents.agent("fence_good", "good");
  agents.state("pdu", "off");
  const auto ended =
      run(request(PowerOpKind::power_on,
                  {{device("bmc", "fence_mute", Duration(1000))}, {device("pdu", "fence_good")}}));
  CHECK(ended.outcome == Outcome::done);
  CHECK(ended.level == Calls{"pdu"});  // the BMC is queried again after it has booted
}

TEST_CASE_METHOD(Fixture, "fencer: a power-on is done when the first level reports on") {
  agents.agent("fence_good", "good");
  agents.agent("fence_stuck", "if [ $action = on ]; then exit 0; fi\ngood");
  agents.state("a", "off");
  agents.state("b", "off");
  CHECK(run(request(PowerOpKind::power_on, {{device("a", "fence_good")}})).outcome ==
        Outcome::done);
  CHECK(agents.read("state.a") == "on\n");
  const auto ended = run(request(PowerOpKind::power_on, {{device("b", "fence_stuck")}}, 2));
  CHECK(ended.outcome == Outcome::unknown);
  CHECK(ended.detail == "b still reports \"off\"");
}

TEST_CASE_METHOD(Fixture, "fencer: operations on different nodes run concurrently") {
  // Each agent waits for the other, so sequential calls would fail.
  agents.agent("fence_pair", R"(
touch here.$dev
for i in $(seq 500); do [ $(ls here.* | wc -l) = 2 ] && break; sleep 0.01; done
[ $(ls here.* | wc -l) = 2 ] || exit 1
good)");
  fencer.operate(request(PowerOpKind::fence, {{device("x", "fence_pair")}}, 1));
  fencer.operate(request(PowerOpKind::fence, {{device("y", "fence_pair")}}, 2));
  CHECK(sink.power(1).outcome == Outcome::done);
  CHECK(sink.power(2).outcome == Outcome::done);
}

TEST_CASE_METHOD(Fixture, "fencer: two calls to one device, or to one address, never overlap") {
  agents.agent("fence_one",
               "mkdir busy || { touch overlap; exit 1; }\nsleep 0.05\nrmdir busy\ngood");
  NamedDevice a = device("outlet-a", "fence_one");
  NamedDevice b = device("outlet-b", "fence_one");
  a.device.options["ip"] = b.device.options["ip"] = "192.0.2.9";
  for (std::uint64_t op = 1; op <= 6; ++op) {
    fencer.operate(request(PowerOpKind::power_status, {{op % 2 == 0 ? a : b}}, op));
  }
  for (std::uint64_t op = 1; op <= 6; ++op) CHECK(sink.power(op).outcome == Outcome::done);
  CHECK(agents.read("overlap").empty());
  CHECK_FALSE(std::filesystem::exists(agents.folder + "/overlap"));
}

TEST_CASE_METHOD(Fixture, "fencer: an endpoint with parallel_calls 2 receives two calls at once") {
  // The first two calls wait for each other. A third concurrent call would appear in `seen`.
  agents.agent("fence_two", R"(
touch now.$dev; ls now.* | wc -l >> seen
for i in $(seq 500); do [ $(wc -l < seen) -ge 2 ] && break; sleep 0.01; done
sleep 0.05; rm now.$dev
good)");
  for (std::uint64_t op = 1; op <= 4; ++op) {
    NamedDevice outlet = device("outlet-" + std::to_string(op), "fence_two");
    outlet.device.options["ip"] = "192.0.2.9";
    outlet.device.parallel_calls = 2;
    fencer.operate(request(PowerOpKind::power_status, {{outlet}}, op));
  }
  for (std::uint64_t op = 1; op <= 4; ++op) CHECK(sink.power(op).outcome == Outcome::done);
  std::istringstream seen(agents.read("seen"));
  std::size_t peak = 0;
  for (std::size_t together = 0; seen >> together;) peak = std::max(peak, together);
  CHECK(peak == 2);
}

TEST_CASE_METHOD(Fixture, "fencer: a fence preempts a status query of the same device") {
  agents.agent("fence_hang", R"(
if [ $action = status ] && [ ! -e state.bmc ]; then touch reading; sleep 60; fi
good)");
  fencer.operate(request(PowerOpKind::power_status, {{device("bmc", "fence_hang")}}, 1));
  REQUIRE(eventually([&] { return std::filesystem::exists(agents.folder + "/reading"); }));
  fencer.operate(request(PowerOpKind::fence, {{device("bmc", "fence_hang")}}, 2));
  CHECK(sink.power(2).outcome == Outcome::done);
  const auto query = sink.power(1);
  CHECK(query.outcome == Outcome::unknown);
  CHECK(query.detail == "bmc: status was preempted by a fence or power-on");
}

TEST_CASE_METHOD(Fixture, "fencer: a test reports every device of every node") {
  agents.agent("fence_good", "good");
  agents.agent("fence_dead", "echo 'no \"route\"' >&2; exit 1");
  agents.state("bmc-n2", "off");
  NamedDevice open = device("pdu", "fence_good");
  open.device.secrets["password"] = agents.secret("open", "x", 0644);
  RunFenceTest what;
  what.client = ClientId(7);
  what.nodes["n1"] = {{device("bmc-n1", "fence_good")}, {device("bmc-n1", "fence_good"), open}};
  what.nodes["n2"] = {{device("bmc-n2", "fence_good"), device("dead", "fence_dead")}};
  fencer.test(what);
  FenceTestEnded ended = sink.test();
  CHECK(ended.client == ClientId(7));
  CHECK_FALSE(ended.ok);
  for (auto at = ended.json.find("\"seconds\":"); at != ended.json.npos;
       at = ended.json.find("\"seconds\":", at + 1)) {
    const auto comma = ended.json.find(',', at);
    ended.json.replace(at + 10, comma - at - 10, "S");
  }
  CHECK(ended.json == R"({"nodes":[{"node":"n1","devices":[)"
                      R"({"device":"bmc-n1","power":"on","ok":true,"seconds":S,"problem":""},)"
                      R"({"device":"pdu","power":"unknown","ok":false,"seconds":S,"problem":)"
                      R"("pdu: status was not started: password: secret file )" +
                          agents.folder +
                          R"j(/open must not be accessible to group or others (chmod 600)"}]},)j"
                          R"({"node":"n2","devices":[)"
                          R"({"device":"bmc-n2","power":"off","ok":true,"seconds":S,"problem":""},)"
                          R"({"device":"dead","power":"unknown","ok":false,"seconds":S,"problem":)"
                          R"("dead: status ended with exit code 1: no \"route\""}]}]})");
  CHECK(agents.count("status bmc-n1") == 1);
}

TEST_CASE_METHOD(Fixture,
                 "fencer: a test reports a plug that does not exist if the agent supports list") {
  const std::string pdu = R"(
case $action in
  metadata) echo '<actions><action name="off" />ACTION</actions>' ;;
  list) printf '1,web\n2,db\n' ;;
  *) case $dev in *-9) echo no such outlet >&2; exit 1 ;; *) good ;; esac ;;
esac)";
  const auto with = [&](const std::string& action) {
    std::string body = pdu;
    return body.replace(body.find("ACTION"), 6, action);
  };
  agents.agent("fence_pdu", with("<action name=\"list\" />"));
  agents.agent("fence_old", with(""));
  const auto outlet = [](const std::string& agent, const std::string& plug) {
    NamedDevice one = device(agent + "-" + plug, agent);
    one.device.options["plug"] = plug;
    return one;
  };
  agents.state("fence_pdu-db", "off");
  RunFenceTest what;
  what.nodes["n1"] = {{outlet("fence_pdu", "1"), outlet("fence_pdu", "9")},
                      {outlet("fence_old", "9"), outlet("fence_pdu", "db")}};
  fencer.test(what);
  const FenceTestEnded ended = sink.test();
  CHECK_FALSE(ended.ok);
  CHECK(ended.json.find("fence_pdu-9: plug 9 does not exist (available: 1, 2)") != ended.json.npos);
  CHECK(ended.json.find("fence_old-9: status ended with exit code 1: no such outlet") !=
        ended.json.npos);
  CHECK(agents.count("list fence_pdu-1") == 0);
  CHECK(agents.count("list fence_old-9") == 0);
  CHECK(agents.count("list fence_pdu-db") == 1);  // it is off, but exists
  CHECK(ended.json.find("\"device\":\"fence_pdu-db\",\"power\":\"off\",\"ok\":true") !=
        ended.json.npos);
}

TEST_CASE_METHOD(Fixture, "fencer: a test of many nodes limits the concurrent calls") {
  agents.agent("fence_count", R"(
touch now.$dev; ls now.* | wc -l >> seen; sleep 0.05; rm now.$dev; good)");
  RunFenceTest what;
  for (int i = 0; i < 24; ++i) {
    const std::string node = "n" + std::to_string(i);
    what.nodes[node] = {{device("bmc-" + node, "fence_count")}};
  }
  fencer.test(what);
  CHECK(sink.test().ok);
  std::istringstream seen(agents.read("seen"));
  for (std::size_t together = 0; seen >> together;) CHECK(together <= CallRunner::kMaxRoutineCalls);
}

TEST_CASE_METHOD(Fixture, "fencer: waiting tests are bounded, share one run, and delay no fence") {
  // The agent's first call hangs until the fence kills it.
  agents.agent("fence_hang", "if [ ! -e testing ]; then touch testing; sleep 60; fi\ngood");
  const auto request_test = [&](std::uint64_t client) {
    fencer.test({ClientId(client), {{"n3", {{device("bmc", "fence_hang", Duration(60'000))}}}}});
  };
  request_test(0);
  REQUIRE(eventually([&] { return std::filesystem::exists(agents.folder + "/testing"); }));
  constexpr std::uint64_t kFlood = 20'000;
  for (std::uint64_t client = 1; client <= kFlood; ++client) request_test(client);
  CHECK(sink.test(ClientId(kFlood)).queue_full);
  CHECK(sink.test(ClientId(AgentFencer::kMaxWaitingTests + 1)).queue_full);
  CHECK(run(request(PowerOpKind::fence, {{device("bmc", "fence_hang")}})).outcome == Outcome::done);
  CHECK_FALSE(sink.test(ClientId(0)).ok);
  for (std::uint64_t client = 1; client <= AgentFencer::kMaxWaitingTests; ++client) {
    CHECK_FALSE(sink.test(ClientId(client)).queue_full);
  }
  // At most: the first test, the shared test, and the fence's verification.
  CHECK(agents.count("status bmc") <= 3);
}

TEST_CASE_METHOD(Fixture, "fencer: a test whose devices hang does not delay a power status query") {
  agents.agent("fence_hang", "sleep 60");
  agents.agent("fence_good", "good");
  RunFenceTest what;
  for (std::size_t i = 0; i < 2 * CallRunner::kMaxRoutineCalls; ++i) {
    const std::string node = "n" + std::to_string(i);
    what.nodes[node] = {{device("bmc-" + node, "fence_hang", Duration(60'000))}};
  }
  fencer.test(what);
  REQUIRE(eventually([&] { return agents.calls().size() == CallRunner::kMaxRoutineCalls; }));
  const auto ended = run(request(PowerOpKind::power_status, {{device("pdu", "fence_good")}}));
  CHECK(ended.outcome == Outcome::done);
}

TEST_CASE("fence test: JSON strings are escaped") {
  CHECK(json_string("a\"b\\c\n\x01\x7f\xff") == "\"a\\\"b\\\\c\\u000a\\u0001??\"");
}

}  // namespace agent_fencer_test
