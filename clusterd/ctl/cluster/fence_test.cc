#include "clusterd/ctl/cluster/fence_test.h"

#include "clusterd/codec/json_notice.h"
#include "clusterd/ctl/config/config_audit.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl.h"

namespace clusterd::ctl {
namespace {

void mark_device_failed(Json& device, const Notice& problem) {
  device["ok"] = false;
  device["problem"] = notice_json(problem);
}

// Replaces each device's "problem", the fence agent's error text, with a notice or null.
void convert_agent_errors(Json& test) {
  for (Json& node : test.at("nodes")) {
    for (Json& device : node.at("devices")) {
      const std::string error = field(device, "problem");
      device["problem"] = error.empty() ? Json() : notice_json(notice::external_message(error));
    }
  }
}

// Marks as failed each device whose power target also belongs to another node. Returns true if
// there is one.
bool mark_shared_targets(Json& test, const Configuration& config) {
  bool found = false;
  for (const SharedTarget& shared : resolve_shared_targets(config)) {
    for (Json& node : test.at("nodes")) {
      for (Json& device : node.at("devices")) {
        const std::string name = field(device, "device");
        if (name != shared.first.device && name != shared.second.device) continue;
        mark_device_failed(device, finding_of(shared).notice);
        found = true;
      }
    }
  }
  return found;
}

std::string format_fence_test(const Json& test) {
  Table table({"NODE", "DEVICE", "POWER", "SECONDS", "PROBLEM"});
  for (const Json& node : test.at("nodes")) {
    for (const Json& device : node.at("devices")) {
      table.add({field(node, "node"), field(device, "device"), field(device, "power"),
                 field(device, "seconds"), field(device, "problem")});
    }
  }
  return table.str();
}

int run_fence_test(const Options& options, const TestFencing& request) {
  const ControlReply reply = send_request(options, request);
  if (reply.payload.empty()) return finish(options, reply);
  Json test = Json::parse(reply.payload);
  convert_agent_errors(test);
  const auto fetched = fetch_status(options);
  const auto* status = std::get_if<StatusReport>(&fetched);
  const bool false_off = status != nullptr && mark_false_power_off(test, *status);
  const auto stored = fetch_configuration(options);
  const auto* config = std::get_if<Configuration>(&stored);
  const bool shared = config != nullptr && mark_shared_targets(test, *config);
  if (!options.json) print_text(format_fence_test(test));
  if (config == nullptr) return finish(options, std::get<ControlReply>(stored), test);
  if (options.json) print_json(test);
  return exit_code(false_off || shared ? ReplyCode::rejected : reply.code);
}

}  // namespace

bool mark_false_power_off(Json& test, const StatusReport& status) {
  std::set<std::string> running;
  for (const NodeReport& node : status.nodes) {
    if (node.state == NodeStatus::online || node.state == NodeStatus::joining ||
        node.state == NodeStatus::maintenance || node.state == NodeStatus::daemon_down) {
      running.insert(node.name);
    }
  }
  bool found = false;
  for (Json& node : test.at("nodes")) {
    const std::string name = field(node, "node");
    if (!running.contains(name)) continue;
    for (Json& device : node.at("devices")) {
      if (field(device, "power") != name_of(Power::off) || !device.at("ok").get<bool>()) continue;
      mark_device_failed(device, notice::ctl_fence_false_off(field(device, "device"), name));
      found = true;
    }
  }
  return found;
}

Commands fence_test_commands() {
  static TestFencing request;
  return {{"fence-test",
           "Query the power status from every fence device, without switching power",
           {{"node", &request.node, "Test only the devices of this node"}},
           [](const Options& options) { return run_fence_test(options, request); }}};
}

}  // namespace clusterd::ctl
