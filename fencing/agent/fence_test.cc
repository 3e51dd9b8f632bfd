#include "fencing/agent/fence_test.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/notices/render.h"
#include "fencing/agent/plug_list.h"

namespace clusterd::agent {
namespace {

std::string device_json(const NamedDevice& device, const CallResult& result, std::string problem) {
  const Power power = power_of(result);
  if (problem.empty() && power == Power::unknown) {
    problem = describe(device.name, "status", result);
  }
  const auto ms = result.ran.count();
  return fmt::format(R"({{"device":{},"power":"{}","ok":{},"seconds":{}.{:03},"problem":{}}})",
                     json_string(device.name), power_label(power), problem.empty(), ms / 1000,
                     ms % 1000, json_string(problem));
}

std::vector<NamedDevice> unique_devices(const std::vector<std::vector<NamedDevice>>& levels) {
  std::vector<NamedDevice> devices;
  for (const auto& level : levels) {
    for (const NamedDevice& device : level) {
      const bool known = std::any_of(devices.begin(), devices.end(),
                                     [&](const auto& d) { return d.name == device.name; });
      if (!known) devices.push_back(device);
    }
  }
  return devices;
}

}  // namespace

std::string json_string(std::string_view text) {
  std::string json = "\"";
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (c == '"' || c == '\\') {
      json += '\\';
      json += c;
    } else if (byte < 0x20) {
      json += fmt::format("\\u{:04x}", static_cast<unsigned>(byte));
    } else {
      json += byte < 0x7f ? c : '?';
    }
  }
  return json + "\"";
}

FenceTest::FenceTest(CallRunner& runner, RunFenceTest request, Ended ended)
    : runner_(runner),
      client_(request.client),
      hosts_(std::move(request.hosts)),
      ended_(std::move(ended)) {
  for (const auto& [name, levels] : request.nodes) nodes_[name].devices = unique_devices(levels);
}

void FenceTest::begin() {
  for (auto& [name, node] : nodes_) {
    if (node.devices.empty()) continue;
    ++open_;
    node.check =
        std::make_unique<DeviceCheck>(runner_, test_round(name, node.devices, "status"), hosts_,
                                      [this, key = name](CheckedDevices checked) {
                                        const auto found = nodes_.find(key);
                                        on_status(found->first, found->second, std::move(checked));
                                      });
  }
  finish_when_complete();
}

void FenceTest::run_action(const std::string& name, Node& node,
                           const std::vector<NamedDevice>& devices, const char* action, Step next) {
  node.round = std::make_unique<Round>(runner_, test_round(name, devices, action),
                                       [this, next, &name, &node](std::vector<CallResult> results) {
                                         (this->*next)(name, node, std::move(results));
                                       });
}

void FenceTest::on_status(const std::string& name, Node& node, CheckedDevices checked) {
  node.results = std::move(checked.statuses);
  for (const auto& [device, identity] : checked.checks.devices) {
    if (const auto fault = identity_problem(identity, device, name)) {
      node.faults[device] = render(*fault);
    }
  }
  for (std::size_t i = 0; i < node.devices.size(); ++i) {
    const CallResult& status = node.results[i];
    // After a timeout, `list` would time out too.
    if (std::holds_alternative<TimedOut>(status.end) || power_of(status) == Power::on) continue;
    if (!plug_of(node.devices[i].device).empty()) node.unverified.push_back(node.devices[i]);
  }
  if (node.unverified.empty()) return on_list(name, node, {});
  run_action(name, node, node.unverified, "metadata", &FenceTest::on_metadata);
}

void FenceTest::on_metadata(const std::string& name, Node& node, std::vector<CallResult> results) {
  std::vector<NamedDevice> listable;
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (offers_list(results[i])) listable.push_back(node.unverified[i]);
  }
  node.unverified = std::move(listable);
  if (node.unverified.empty()) return on_list(name, node, {});
  run_action(name, node, node.unverified, "list", &FenceTest::on_list);
}

void FenceTest::on_list(const std::string&, Node& node, std::vector<CallResult> results) {
  for (std::size_t i = 0; i < results.size(); ++i) {
    const auto problem = missing_plug(node.unverified[i], results[i]);
    if (problem) node.faults[node.unverified[i].name] = *problem;
  }
  --open_;
  finish_when_complete();
}

void FenceTest::finish_when_complete() {
  if (open_ != 0 || !ended_) return;
  FenceTestEnded event;
  event.client = client_;
  event.ok = true;
  event.json = "{\"nodes\":[";
  bool first_node = true;
  for (const auto& [name, node] : nodes_) {
    event.json += first_node ? "" : ",";
    first_node = false;
    event.json += "{\"node\":" + json_string(name) + ",\"devices\":[";
    for (std::size_t i = 0; i < node.devices.size(); ++i) {
      const auto fault = node.faults.find(node.devices[i].name);
      const bool is_sound = fault == node.faults.end();
      event.json += (i == 0 ? "" : ",") +
                    device_json(node.devices[i], node.results[i], is_sound ? "" : fault->second);
      if (!is_sound || power_of(node.results[i]) == Power::unknown) event.ok = false;
    }
    event.json += "]}";
  }
  event.json += "]}";
  const Ended ended = std::exchange(ended_, nullptr);
  ended(std::move(event));
}

}  // namespace clusterd::agent
