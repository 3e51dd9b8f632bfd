#include "fencing/agent/fence_test.h"

#include <algorithm>
#include <array>
#include <cstdio>
#include <utility>

#include "fencing/agent/plug_list.h"

namespace clusterd {
namespace {

const char* word(Power power) {
  switch (power) {
    case Power::on: return "on";
    case Power::off: return "off";
    case Power::unknown: return "unknown";
  }
  return "unknown";
}

std::string device_json(const NamedDevice& device, const CallResult& result, std::string problem) {
  const Power power = power_of(result);
  if (problem.empty() && power == Power::unknown) {
    problem = describe(device.name, "status", device.device.timeout, result);
  }
  std::array<char, 32> seconds{};
  const auto ms = static_cast<long>(result.ran.count());
  std::snprintf(seconds.data(), seconds.size(), "%ld.%03ld", ms / 1000, ms % 1000);
  return "{\"device\":" + json_string(device.name) + ",\"power\":\"" + word(power) +
         "\",\"ok\":" + (problem.empty() ? "true" : "false") + ",\"seconds\":" + seconds.data() +
         ",\"problem\":" + json_string(problem) + "}";
}

std::vector<NamedDevice> each_once(const std::vector<std::vector<NamedDevice>>& levels) {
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
      std::array<char, 8> escape{};
      std::snprintf(escape.data(), escape.size(), "\\u%04x", static_cast<unsigned>(byte));
      json += escape.data();
    } else {
      json += byte < 0x7f ? c : '?';
    }
  }
  return json + "\"";
}

FenceTest::FenceTest(CallRunner& runner, RunFenceTest order, Ended ended)
    : runner_(runner), client_(order.client), ended_(std::move(ended)) {
  for (const auto& [name, levels] : order.nodes) nodes_[name].devices = each_once(levels);
}

void FenceTest::begin() {
  for (auto& [name, node] : nodes_) {
    if (node.devices.empty()) continue;
    ++open_;
    ask(name, node, node.devices, "status", &FenceTest::read);
  }
  finish_when_complete();
}

void FenceTest::ask(const std::string& name, Node& node, const std::vector<NamedDevice>& devices,
                    const char* action, Step next) {
  RoundOrder order;
  order.level = devices;
  order.action = action;
  order.node = name;
  order.urgency = Urgency::test;
  node.round = std::make_unique<Round>(runner_, std::move(order),
                                       [this, next, &name, &node](std::vector<CallResult> results) {
                                         (this->*next)(name, node, std::move(results));
                                       });
}

void FenceTest::read(const std::string& name, Node& node, std::vector<CallResult> results) {
  node.results = std::move(results);
  for (std::size_t i = 0; i < node.devices.size(); ++i) {
    const CallResult& told = node.results[i];
    const bool silent = std::holds_alternative<TimedOut>(told.end);  // it would list nothing, too
    if (silent || power_of(told) == Power::on) continue;
    if (!plug_of(node.devices[i].device).empty()) node.doubtful.push_back(node.devices[i]);
  }
  if (node.doubtful.empty()) return listed(name, node, {});
  ask(name, node, node.doubtful, "metadata", &FenceTest::described);
}

void FenceTest::described(const std::string& name, Node& node, std::vector<CallResult> results) {
  std::vector<NamedDevice> able;
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (offers_list(results[i])) able.push_back(node.doubtful[i]);
  }
  node.doubtful = std::move(able);
  if (node.doubtful.empty()) return listed(name, node, {});
  ask(name, node, node.doubtful, "list", &FenceTest::listed);
}

void FenceTest::listed(const std::string&, Node& node, std::vector<CallResult> results) {
  for (std::size_t i = 0; i < results.size(); ++i) {
    const std::string problem = missing_plug(node.doubtful[i], results[i]);
    if (!problem.empty()) node.missing[node.doubtful[i].name] = problem;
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
      const auto missing = node.missing.find(node.devices[i].name);
      const bool there = missing == node.missing.end();
      event.json += (i == 0 ? "" : ",") +
                    device_json(node.devices[i], node.results[i], there ? "" : missing->second);
      if (!there || power_of(node.results[i]) == Power::unknown) event.ok = false;
    }
    event.json += "]}";
  }
  event.json += "]}";
  const Ended ended = std::exchange(ended_, nullptr);
  ended(std::move(event));
}

}  // namespace clusterd
