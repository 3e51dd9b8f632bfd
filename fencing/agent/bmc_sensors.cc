#include "fencing/agent/bmc_sensors.h"

#include <fmt/core.h>
#include <signal.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/model/config/fence_target.h"
#include "clusterd/os/child_process.h"
#include "fencing/agent/agent_call.h"
#include "fencing/agent/redact.h"

namespace clusterd::agent {
namespace {

// The names of fence_ipmilan under which `lanplus` is its default.
constexpr std::string_view kLanplusAgents[] = {"fence_ilo3", "fence_ilo4", "fence_ilo5",
                                               "fence_ipmilanplus"};

// The sensor types are temperature, fan, power supply, power unit and cooling device.
constexpr std::string_view kSensorQueries =
    "sdr type 0x01\nsdr type 0x04\nsdr type 0x08\nsdr type 0x09\nsdr type 0x0a\n";

// ipmitool shows "ok" for every readable discrete sensor, followed by the names of its asserted
// states (IPMI 2.0, tables 42-2 and 42-3). The name of a fault begins with one of these.
constexpr std::string_view kFaultStates[] = {"AC lost",
                                             "AC out-of-range",
                                             "Config Error",
                                             "Failure detected",
                                             "Limit Exceeded",
                                             "Non-Redundant",
                                             "Power Supply AC lost",
                                             "Predictive Failure",
                                             "Predictive failure",
                                             "Redundancy Degraded",
                                             "Redundancy Lost",
                                             "Transition to Critical",
                                             "Transition to Degraded",
                                             "Transition to Non-recoverable",
                                             "Transition to Off Line"};

std::vector<std::string_view> separated_by(char separator, std::string_view text) {
  std::vector<std::string_view> parts;
  for (auto end = text.find(separator); end != text.npos; end = text.find(separator)) {
    parts.push_back(text.substr(0, end));
    text.remove_prefix(end + 1);
  }
  parts.push_back(text);
  return parts;
}

bool is_fault_state(std::string_view padded) {
  const std::string state = trimmed(padded);
  return !state.ends_with("Deasserted") &&
         std::ranges::any_of(kFaultStates, [&](auto fault) { return state.starts_with(fault); });
}

std::optional<std::string> sensor_fault(const std::string& status, const std::string& reading) {
  if (status.ends_with("cr")) return reading + ", beyond the critical threshold";
  if (status.ends_with("nr")) return reading + ", beyond the non-recoverable threshold";
  if (std::ranges::any_of(separated_by(',', reading), is_fault_state)) return reading;
  return std::nullopt;
}

// Makes `request` log in as fence_ipmilan would with the input of `call`. Unlike the agent, it
// passes the password in the environment, which other users cannot read.
Status add_ipmi_login(SpawnRequest& request, const AgentCall& call, const std::string& agent) {
  static const std::map<std::string, std::string> kAliases{
      {"ipaddr", "ip"}, {"login", "username"}, {"passwd", "password"}, {"port", "plug"}};
  static const std::map<std::string, std::string> kFlags{
      {"auth", "-A"},   {"cipher", "-C"},  {"ip", "-H"},     {"ipmitool_timeout", "-N"},
      {"ipport", "-p"}, {"privlvl", "-L"}, {"target", "-t"}, {"username", "-U"}};
  std::map<std::string, std::string_view> options;
  for (const std::string_view line : separated_by('\n', call.input.view())) {
    const std::size_t equals = line.find('=');
    if (equals == line.npos || equals + 1 == line.size()) continue;
    const std::string name = canonical_option_name(line.substr(0, equals));
    options[kAliases.contains(name) ? kAliases.at(name) : name] = line.substr(equals + 1);
  }
  for (const char* name : {"hexadecimal_kg", "passwd_script", "password_script"}) {
    if (!options.contains(name)) continue;
    return Error{fmt::format("the option {} is supported only for fencing", name)};
  }
  if (options.contains("plug")) options.emplace("ip", options.at("plug"));
  if (!options.contains("ip")) return Error{"the fence device has no option ip"};
  bool lanplus = std::ranges::count(kLanplusAgents, agent) != 0;
  if (options.contains("lanplus")) {
    const std::string value = lower_ascii(options.at("lanplus"));
    lanplus = value == "1" || value == "yes" || value == "on" || value == "true";
  }
  std::vector<std::string>& command = request.command;
  if (options.contains("ipmitool_path")) command.front() = options.at("ipmitool_path");
  command.insert(command.end(), {"-I", lanplus ? "lanplus" : "lan", "-E"});
  for (const auto& [name, flag] : kFlags) {
    if (options.contains(name)) command.insert(command.end(), {flag, trimmed(options.at(name))});
  }
  request.environment.emplace_back("IPMI_PASSWORD=").append(options["password"]);
  return ok_status();
}

SpawnRequest ipmitool_request(const std::string& search_path, std::string_view input) {
  return {{"/usr/bin/ipmitool"}, {"PATH=" + search_path, "LC_ALL=C"}, input};
}

// Runs the queries in one session. The error includes the end of the output.
Result<std::string> query_sensors(const std::optional<FenceDevice>& device,
                                  const std::string& search_path, Duration timeout) {
  static constexpr std::size_t kMaxOutput = 256 * 1024;
  static constexpr std::size_t kMaxQuoted = 200;
  static constexpr Duration kLogoutTimeout{3000};
  SpawnRequest request = ipmitool_request(search_path, kSensorQueries);
  std::vector<WipedText> secrets;
  if (device) {
    if (bmc_protocol(device->agent) != BmcProtocol::ipmi) {
      return Error{device->agent + " is not an IPMI agent"};
    }
    auto call = prepare_call(*device, "status", "localhost", search_path);
    if (!call) return call.error();
    const Status added = add_ipmi_login(request, call.value(), device->agent);
    if (!added) return added.error();
    secrets = std::move(call).value().secrets;
  } else {
    request.command.insert(request.command.end(), {"-I", "open"});
  }
  request.command.insert(request.command.end(), {"exec", "/dev/stdin"});
  auto spawned = spawn_and_wipe(request);
  if (const auto* failed = std::get_if<NotSpawned>(&spawned)) return Error{failed->problem};
  ChildProcess& process = std::get<ChildProcess>(spawned);
  std::string output;
  const auto ended = process.wait(timeout, append_to(output, kMaxOutput));
  if (!ended) {
    // On SIGINT ipmitool closes its session. A BMC has only a few, and fencing needs one.
    process.send_signal(SIGINT);
    const bool exited = process.wait(kLogoutTimeout, [](std::string_view) {}).has_value();
    return Error{fmt::format("ipmitool took longer than {} and was {}", format_duration(timeout),
                             exited ? "interrupted" : "killed")};
  }
  if (ended->succeeded() && !parse_sensors(output).empty()) return output;
  OutputTail tail;
  tail.append(output);
  std::string problem =
      ended->succeeded() ? "ipmitool found no readable sensor" : "ipmitool failed";
  const std::string quoted = last_lines(tail.shown(secrets), kMaxQuoted);
  return Error{quoted.empty() ? problem : problem + ": " + quoted};
}

}  // namespace

SensorReadings parse_sensors(std::string_view output) {
  SensorReadings readings;
  for (const std::string_view line : separated_by('\n', output)) {
    const auto columns = separated_by('|', line);  // name, number, status, entity, reading
    if (columns.size() != 5) continue;
    const std::string name = trimmed(columns[0]);
    const std::string status = trimmed(columns[2]);
    if (name.empty() || status == "ns") continue;
    std::optional<std::string>& fault = readings[name];
    if (!fault) fault = sensor_fault(status, trimmed(columns[4]));
  }
  return readings;
}

std::optional<FenceDevice> ipmi_device_of(const Configuration& config, const std::string& node) {
  const auto declared = config.nodes.find(node);
  if (declared == config.nodes.end()) return std::nullopt;
  for (const auto& level : declared->second.fencing) {
    for (const std::string& name : level) {
      const auto device = config.fence_devices.find(name);
      if (device != config.fence_devices.end() &&
          bmc_protocol(device->second.agent) == BmcProtocol::ipmi) {
        return device->second;
      }
    }
  }
  return std::nullopt;
}

Result<SensorReadings> read_sensors(const std::optional<FenceDevice>& device,
                                    const std::string& search_path, Duration timeout) {
  const auto output = query_sensors(device, search_path, timeout);
  if (!output) return output.error();
  return parse_sensors(output.value());
}

Result<SpawnRequest> guid_query(const AgentCall& call, const std::string& agent,
                                const std::string& search_path) {
  SpawnRequest request = ipmitool_request(search_path, "");
  if (const Status added = add_ipmi_login(request, call, agent); !added) return added.error();
  // Get System GUID (IPMI 2.0, section 22.14). `mc guid` would guess the order of the bytes.
  request.command.insert(request.command.end(), {"raw", "0x06", "0x37"});
  return request;
}

}  // namespace clusterd::agent
