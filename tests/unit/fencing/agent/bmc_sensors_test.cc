// Tests how the sensors of a BMC are read, and which faults and alarms follow from the polls.
#include "fencing/agent/bmc_sensors.h"

#include "fencing/agent/agent_call.h"
#include "fencing/agent/sensor_faults.h"
#include "tests/support/catch.h"
#include "tests/unit/fencing/agent/fake_agents.h"

namespace bmc_sensors_test {

using namespace clusterd;
using namespace clusterd::agent;
using namespace clusterd::fence_test;

namespace {

using Names = std::set<std::string>;

Names subjects(const SensorFaults& faults) {
  Names names;
  for (const auto& [name, detail] : faults.observed().faults) names.insert(name);
  return names;
}

Names failed(std::string_view output) {
  SensorFaults faults;
  faults.record(parse_sensors(output));
  return subjects(faults);
}

// Returns an IPMI device whose ipmitool is the shell script `body`.
FenceDevice fake_bmc(FakeAgents& agents, const std::string& body) {
  agents.agent("fence_ipmilan", "");
  agents.agent("ipmitool", body);
  return {"fence_ipmilan",
          {{"ipaddr", "192.0.2.1"}, {"ipmitool_path", agents.folder + "/ipmitool"}},
          {{"password", agents.secret("password", "s3cret\n")}}};
}

const Error kFailure{"no response"};
const SensorReadings kFanFailed{{"Fan1", "0 RPM"}, {"Fan2", std::nullopt}};
constexpr Duration kLong{30'000};

}  // namespace

TEST_CASE("BMC sensors: a Dell server has lost one power feed, and repeats the names of sensors") {
  CHECK(failed(R"(Inlet Temp       | 04h | unc |  7.1 | 43 degrees C
Temp             | 0Eh | ucr |  3.1 | 94 degrees C
Temp             | 0Fh | ok  |  3.2 | 51 degrees C
Fan1A RPM        | 30h | ok  |  7.1 | 3600 RPM
Fan Redundancy   | 75h | ok  |  7.1 | Fully Redundant
PS Redundancy    | 74h | ok  |  7.1 | Redundancy Lost
Status           | 62h | ok  | 10.1 | Presence detected
Status           | 63h | ok  | 10.2 | Presence detected, Power Supply AC lost
)") == Names{"PS Redundancy", "Status", "Temp"});
}

TEST_CASE("BMC sensors: an HPE server shows states after the readings") {
  CHECK(failed(R"(01-Inlet Ambient | 03h | ok  | 64.1 | 21 degrees C
05-P1 DIMM 7-12  | 07h | ns  | 32.2 | Disabled
Fan 1            | 09h | ok  |  7.1 | 23.52 percent, Transition to Running
Fan 2            | 0Ah | ok  |  7.2 | 0 percent, Transition to Off Line
Fan 2 Presence   | 0Bh | ok  |  7.2 | Device Present
Fans             | 0Dh | ok  |  7.5 | 0 percent, Fully Redundant
Power Supply 1   | 3Ah | ok  | 10.1 | 0 Watts, Presence detected, Failure detected
Power Supply 2   | 3Bh | ok  | 10.2 | 110 Watts, Presence detected
Power Supplies   | 3Ch | ok  | 10.3 | Non-Redundant: Sufficient from Redundant
)") == Names{"Fan 2", "Power Supplies", "Power Supply 1"});
}

TEST_CASE("BMC sensors: the empty slots of a Supermicro server are no faults") {
  CHECK(failed(R"(Get HPM.x Capabilities request failed, compcode = d4
CPU1 Temp        | 01h | ok  |  3.1 | 45 degrees C
P2-DIMMF1 Temp   | D4h | ns  | 32.84 | No Reading
FAN1             | 41h | lnc | 29.1 | 600 RPM
FAN2             | 42h | ns  | 29.2 | No Reading
FAN3             | 43h | lnr | 29.3 | 0 RPM
FANA             | 47h | lcr | 29.7 | 400 RPM
PS1 Status       | C8h | ok  | 10.1 | Presence detected, Predictive failure
PS2 Status       | C9h | ok  | 10.2 |
)") == Names{"FAN3", "FANA", "PS1 Status"});
}

TEST_CASE("BMC sensors: deasserted states and truncated lines are no faults") {
  CHECK(failed(R"(Fan 1 Fault      | 50h | ok  | 29.1 | Predictive Failure Deasserted
Fan 2 Fault      | 51h | ok  | 29.2 | Predictive Failure Asserted
CPU Hot          | 52h | ok  |  3.1 | Limit Not Exceeded
Fan 3            | 53h | lcr)") == Names{"Fan 2 Fault"});
}

TEST_CASE("BMC sensors: only an IPMI device of the node itself is used") {
  Configuration config;
  config.fence_devices["pdu"].agent = "fence_apc";
  config.fence_devices["bmc"].agent = "fence_ilo4";
  config.nodes["n1"].fencing = {{"pdu"}, {"bmc"}};
  config.nodes["n2"].fencing = {{"pdu"}};
  CHECK((ipmi_device_of(config, "n1") == config.fence_devices["bmc"]));
  CHECK_FALSE(ipmi_device_of(config, "n2").has_value());
  CHECK_FALSE(ipmi_device_of(config, "n3").has_value());
}

TEST_CASE("BMC sensors: ipmitool gets the device's options, and the password is no argument") {
  FakeAgents agents;
  FenceDevice device = fake_bmc(agents, R"(echo "$*" > arguments; echo $IPMI_PASSWORD > received
echo 'Fan1 | 30h | ok | 7.1 | 3600 RPM')");
  device.options.insert({{"ipport", "6230"},
                         {"login", "fencer"},
                         {"lanplus", "true"},
                         {"cipher", "3"},
                         {"privlvl", "operator"},
                         {"power_wait", "0"}});
  const auto readings = read_sensors(device, agent_search_path(agents.folder), kLong);
  REQUIRE(readings.ok());
  CHECK(readings.value().contains("Fan1"));
  CHECK(agents.read("arguments") ==
        "-I lanplus -E -C 3 -H 192.0.2.1 -p 6230 -L operator -U fencer exec /dev/stdin\n");
  CHECK(agents.read("received") == "s3cret\n");
}

TEST_CASE("BMC sensors: a poll fails without revealing the password") {
  const std::string body = GENERATE("echo $IPMI_PASSWORD; exit 1", "echo $IPMI_PASSWORD",
                                    "echo 'Fan1 | 30h | lcr | 7.1 | 0 RPM'; exit 1");
  FakeAgents agents;
  const auto readings = read_sensors(fake_bmc(agents, body), agents.folder, kLong);
  REQUIRE_FALSE(readings.ok());
  CHECK_FALSE(agents.calls().empty());
  CHECK(readings.error().message.find("s3cret") == std::string::npos);
}

TEST_CASE("BMC sensors: a poll that hangs fails at its timeout") {
  FakeAgents agents;
  const FenceDevice device = fake_bmc(agents, "exec /bin/sleep 600");
  CHECK_FALSE(read_sensors(device, agents.folder, Duration(100)).ok());
}

TEST_CASE("BMC sensors: a fault ends with a sound reading, or after three polls without one") {
  SensorFaults faults;
  faults.record(kFanFailed);
  faults.record(SensorReadings{{"Fan1", std::nullopt}});
  CHECK(subjects(faults).empty());
  faults.record(kFanFailed);
  faults.record(kFailure);
  faults.record(SensorReadings{{"Fan2", std::nullopt}});
  CHECK(subjects(faults) == Names{"Fan1"});
  faults.record(kFailure);
  CHECK(subjects(faults).empty());
}

TEST_CASE("BMC sensors: failed polls slow the polling and raise an alarm, but are no fault") {
  ConditionSettings settings;
  SensorFaults faults;
  faults.record(SensorReadings{{"Fan1", std::nullopt}});
  for (int i = 0; i < SensorFaults::kMaxMisses; ++i) {
    CHECK_FALSE(faults.alarm(settings, true).has_value());
    faults.record(kFailure);
    CHECK(faults.pause(kLong) > kLong);
    CHECK(subjects(faults).empty());
  }
  CHECK(faults.alarm(settings, true).value().code() == "alarm_sensors_unreadable");
  settings.sensor = ConditionPolicy::ignore;
  settings.subjects["br0"] = ConditionPolicy::evacuate;
  CHECK_FALSE(faults.alarm(settings, true).has_value());
  settings.subjects["Fan1"] = ConditionPolicy::evacuate;
  CHECK(faults.alarm(settings, true).has_value());
  faults.record(kFanFailed);
  CHECK_FALSE(faults.alarm(settings, true).has_value());
  CHECK(faults.pause(kLong) == kLong);
}

TEST_CASE("BMC sensors: a host without a BMC has an alarm only if placement relies on sensors") {
  ConditionSettings settings;
  CHECK_FALSE(SensorFaults().alarm(settings, false).has_value());
  settings.sensor = ConditionPolicy::avoid;
  CHECK(SensorFaults().alarm(settings, false).has_value());
}

TEST_CASE("BMC sensors: they are not polled if every fault would be ignored") {
  ConditionSettings settings;
  CHECK(are_sensors_wanted(settings));
  settings.sensor = ConditionPolicy::ignore;
  settings.subjects["Fan1"] = ConditionPolicy::ignore;
  CHECK_FALSE(are_sensors_wanted(settings));
  settings.subjects["Fan2"] = ConditionPolicy::alert;
  CHECK(are_sensors_wanted(settings));
}

}  // namespace bmc_sensors_test
