#include "fencing/agent/device_check.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/cluster/device_identity.h"
#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/model/config/fence_target.h"
#include "fencing/agent/agent_call.h"
#include "fencing/agent/bmc_description.h"
#include "fencing/agent/call_runner.h"
#include "fencing/agent/round.h"

namespace clusterd::agent {
namespace {

bool agent_selects_system(const FenceDevice& device) {
  const auto is_system = [](const auto& option) {
    return canonical_option_name(option.first) == "systems_uri";
  };
  return bmc_protocol(device.agent) == BmcProtocol::redfish &&
         std::ranges::none_of(device.options, is_system);
}

// A BMC that has given no status would only cost another timeout or failed login. The last of
// several systems, however, may have no power state.
bool is_worth_identifying(const FenceDevice& device, const CallResult& status) {
  if (agent_selects_system(device)) return std::holds_alternative<Exited>(status.end);
  return succeeded("status", status);
}

}  // namespace

DeviceCheck::DeviceCheck(CallRunner& runner, RoundRequest status, HostUuids hosts, Done done)
    : runner_(runner),
      request_(std::move(status)),
      hosts_(std::move(hosts)),
      done_(std::move(done)),
      round_(std::make_unique<Round>(runner_, request_, [this](std::vector<CallResult> results) {
        on_status(std::move(results));
      })) {}

void DeviceCheck::run_selected(const char* action, Step next) {
  if (selected_.empty()) {
    finish();
    return;
  }
  RoundRequest request = request_;
  request.action = action;
  request.retries.reset();
  request.level.clear();
  for (const std::size_t index : selected_) request.level.push_back(request_.level[index]);
  round_ = std::make_unique<Round>(
      runner_, std::move(request),
      [this, next](std::vector<CallResult> results) { (this->*next)(std::move(results)); });
}

void DeviceCheck::on_status(std::vector<CallResult> results) {
  status_ended_ = std::chrono::steady_clock::now();
  result_.statuses = std::move(results);
  for (std::size_t i = 0; i < request_.level.size(); ++i) {
    // The following calls reach the device in the way that has just worked.
    request_.level[i].access = result_.statuses[i].access;
    request_.level[i].is_check = false;
    const NamedDevice& named = request_.level[i];
    if (bmc_protocol(named.device.agent) == BmcProtocol::none) continue;
    if (is_worth_identifying(named.device, result_.statuses[i])) {
      selected_.push_back(i);
    } else {
      result_.errors[named.name] = describe(named.name, "status", result_.statuses[i]);
    }
  }
  run_selected(kIdentifyAction, &DeviceCheck::on_identified);
}

void DeviceCheck::on_identified(std::vector<CallResult> results) {
  const std::vector<std::size_t> asked = std::exchange(selected_, {});
  for (std::size_t i = 0; i < asked.size(); ++i) {
    NamedDevice& named = request_.level[asked[i]];
    CallResult& status = result_.statuses[asked[i]];
    const auto identity =
        identity_of(bmc_protocol(named.device.agent), results[i], request_.node, hosts_);
    if (!identity) {
      result_.errors[named.name] = describe(named.name, kIdentifyAction, results[i]);
      // The status may be that of another system.
      if (agent_selects_system(named.device) && succeeded("status", status)) {
        status = std::move(results[i]);
        if (std::holds_alternative<Exited>(status.end)) status.end = Exited{1};
      }
      continue;
    }
    result_.checks.devices[named.name] = *identity;
    if (identity->system.empty()) continue;
    named.device = with_system(named.device, identity->system);
    selected_.push_back(asked[i]);
  }
  run_selected("status", &DeviceCheck::on_system_status);
}

void DeviceCheck::on_system_status(std::vector<CallResult> results) {
  for (std::size_t i = 0; i < results.size(); ++i) {
    result_.statuses[selected_[i]] = std::move(results[i]);
  }
  finish();
}

void DeviceCheck::finish() {
  result_.checks.hosts = digest_of_hosts(hosts_);
  result_.checks.took =
      std::chrono::duration_cast<Duration>(std::chrono::steady_clock::now() - status_ended_);
  const Done done = std::move(done_);
  done(std::move(result_));  // may destroy this object
}

RoundRequest test_round(const std::string& node, std::vector<NamedDevice> devices,
                        const char* action) {
  RoundRequest request;
  request.level = std::move(devices);
  request.action = action;
  request.node = node;
  request.urgency = Urgency::test;
  return request;
}

CheckedDevices check_device_now(const NamedDevice& device, const std::string& node,
                                const HostUuids& hosts) {
  CallRunner runner(agent_search_path(""));
  std::optional<CheckedDevices> checked;
  RoundRequest status = test_round(node, {device}, "status");
  status.level.front().is_check = true;
  const DeviceCheck check(runner, std::move(status), hosts,
                          [&](CheckedDevices result) { checked = std::move(result); });
  while (!checked) runner.wait_and_run(-1);
  return *std::move(checked);
}

}  // namespace clusterd::agent
