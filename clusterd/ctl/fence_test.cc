#include "clusterd/ctl/fence_test.h"

#include <cstdio>
#include <set>
#include <string>

#include "clusterd/ctl/config_audit.h"
#include "clusterd/ctl/export.h"
#include "clusterd/ctl/show.h"

namespace clusterd::ctl {
namespace {

// Marks the tested devices whose target also serves another node. Returns true if there is one.
bool mark_shared_targets(Json& test, const Configuration& config) {
  bool found = false;
  for (const SharedTarget& shared : resolve_shared_targets(config)) {
    for (Json& node : test.at("nodes")) {
      for (Json& device : node.at("devices")) {
        const auto name = device.at("device").get<std::string>();
        if (name != shared.first.device && name != shared.second.device) continue;
        device["ok"] = false;
        device["problem"] = finding_of(shared).message;
        found = true;
      }
    }
  }
  return found;
}

}  // namespace

bool contradict(Json& test, const Json& status) {
  static const std::set<std::string> kAlive{"online", "joining", "maintenance", "unmanaged"};
  std::set<std::string> alive;
  for (const Json& node : status.at("nodes")) {
    const auto name = node.at("name").get<std::string>();
    if (kAlive.contains(node.at("state").get<std::string>())) alive.insert(name);
  }
  bool found = false;
  for (Json& node : test.at("nodes")) {
    const auto name = node.at("node").get<std::string>();
    for (Json& device : node.at("devices")) {
      const bool fits = device.at("power") != "off" || !alive.contains(name);
      if (fits || !device.at("ok").get<bool>()) continue;
      device["ok"] = false;
      device["problem"] = device.at("device").get<std::string>() + ": says off although " + name +
                          " is alive: it is wired to another host, or lies";
      found = true;
    }
  }
  return found;
}

int fence_test(const Options& options, const TestFencing& test) {
  const ControlReply reply = ask(options, test);
  if (reply.json.empty()) return finish(reply);
  Json told = Json::parse(reply.json, nullptr, false);
  if (told.is_discarded()) return refuse(kOtherVersion);
  const ControlReply status = ask(options, GetStatus{});
  const bool wrong = status.code == ReplyCode::done && contradict(told, Json::parse(status.json));
  const auto stored = stored_configuration(options);
  const auto* config = std::get_if<Configuration>(&stored);
  const bool shared = config != nullptr && mark_shared_targets(told, *config);
  const std::string text = options.json ? told.dump() + "\n" : show_fence_test(told);
  std::fputs(text.c_str(), stdout);
  if (config == nullptr) return finish(std::get<ControlReply>(stored));
  return static_cast<int>(wrong || shared ? ReplyCode::refused : reply.code);
}

}  // namespace clusterd::ctl
