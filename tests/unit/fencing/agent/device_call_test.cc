// Tests the time limit, the cipher suite and the addresses of one call, with agents in shell.
#include "fencing/agent/device_call.h"

#include <unistd.h>

#include <chrono>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/outcome.h"
#include "fencing/agent/agent_call.h"
#include "fencing/agent/call_runner.h"
#include "fencing/agent/pinned_host.h"
#include "fencing/agent/round.h"
#include "tests/support/catch.h"
#include "tests/unit/fencing/agent/fake_agents.h"

namespace device_call_test {

using namespace clusterd;
using namespace clusterd::agent;
using namespace clusterd::fence_test;
using namespace std::chrono_literals;

namespace {

using Texts = std::vector<std::string>;

struct Bench {
  FakeAgents agents;
  CallRunner runner{agent_search_path(agents.folder)};
  NamedDevice bmc = device("bmc", "fence_ipmilan");

  CallResult call(const std::string& action) {
    std::optional<CallResult> ended;
    const DeviceCall running(runner, {bmc, action, "n1"},
                             [&](const CallResult& result) { ended = result; });
    while (!ended) runner.wait_and_run(-1);
    return *ended;
  }

  // The agent fails unless its last `cipher` matches the pattern.
  void accept_ciphers(const std::string& pattern) {
    agents.agent("fence_ipmilan", "case $(grep ^cipher= input | tail -1) in cipher=" + pattern +
                                      ") good ;; *) exit 1 ;; esac");
  }

  // The agent resolves `name`, fails at the address `dead`, and logs where it switches the power.
  void declare_name(const std::string& name, const std::string& dead = "none") {
    bmc.device.options["ip"] = name;
    bmc.device.options["cipher"] = "3";
    agents.agent("fence_ipmilan", "at=$(getent hosts " + name + " | cut -d' ' -f1)\n" +
                                      "[ \"$at\" != " + dead + " ] || exit 1\n" +
                                      "[ $action = status ] || echo $at >> switched\ngood");
  }
};

bool can_pin_hosts() {
  return ::geteuid() == 0 && with_pinned_host("bmc", {"192.0.2.7"}, [] {}).ok();
}

}  // namespace

TEST_CASE_METHOD(Bench, "device call: a command may exceed the timeout of a slow device") {
  agents.agent("fence_ipmilan", "sleep 1; good");
  bmc.device.timeout = 500ms;
  bmc.access.query = 400ms;
  CHECK(succeeded("off", call("off")));
  CHECK(std::holds_alternative<TimedOut>(call("status").end));
}

TEST_CASE_METHOD(Bench, "device call: a check finds the best cipher suite, and a fence uses it") {
  bmc.is_check = true;
  bmc.access.cipher = 3;
  accept_ciphers("*");
  CHECK(call("status").access.cipher == 17);
  accept_ciphers("3");
  bmc.access = call("status").access;
  CHECK(bmc.access.cipher == 3);
  bmc.is_check = false;
  CHECK(succeeded("off", call("off")));
  CHECK(agents.read("input").ends_with("cipher=3\ndev=bmc\nnodename=n1\naction=off\n"));
}

TEST_CASE_METHOD(Bench, "device call: a declared cipher suite is never replaced") {
  bmc.is_check = true;
  bmc.device.options["cipher"] = "17";
  accept_ciphers("3");
  CHECK(power_of(call("status")) == Power::unknown);
  CHECK(agents.count("status bmc") == 1);
}

TEST_CASE_METHOD(Bench, "device call: a fence needs no name server, but a check does") {
  if (!can_pin_hosts()) return;
  // The resolver rejects a label of this length without sending a query.
  const std::string name(64, 'b');
  declare_name(name);
  bmc.access.addresses = {"192.0.2.7"};
  CHECK(succeeded("off", call("off")));
  CHECK(agents.read("switched") == "192.0.2.7\n");
  CHECK(agents.read("input").find("ip=" + name) != std::string::npos);  // TLS verifies it
  bmc.is_check = true;
  CHECK(std::holds_alternative<NotStarted>(call("status").end));
}

TEST_CASE_METHOD(Bench, "device call: a changed address is used only if the checked one is gone") {
  if (!can_pin_hosts()) return;
  bmc.access.addresses = {"192.0.2.7"};
  SECTION("a device responds at both") {
    declare_name("localhost");
    CHECK(std::holds_alternative<NotStarted>(call("off").end));
    CHECK(agents.count("off bmc") == 0);
  }
  SECTION("the device has moved") {
    declare_name("localhost", "192.0.2.7");
    CHECK(succeeded("off", call("off")));
  }
  SECTION("a check records the new one") {
    declare_name("localhost");
    bmc.is_check = true;
    CHECK_THAT(call("status").access.addresses,
               Catch::Matchers::VectorContains<std::string>("127.0.0.1"));
  }
}

TEST_CASE("device call: only a host name is looked up") {
  const auto name_in = [](const std::string& ip) {
    return host_name_of(FenceDevice{"fence_redfish", {{"ip", ip}}, {}});
  };
  CHECK(name_in("BMC.example.") == "bmc.example");
  CHECK(name_in("bmc.example:8443") == "bmc.example");
  for (const char* other : {"192.0.2.7", "192.0.2.7:443", "[2001:db8::7]", "-s", "a b", ""}) {
    CHECK(name_in(other).empty());
  }
  CHECK(parse_host_addresses("192.0.2.7  STREAM bmc\n192.0.2.7  DGRAM\n2001:db8::7 STREAM\n") ==
        Texts{"192.0.2.7", "2001:db8::7"});
}

}  // namespace device_call_test
