#include "clusterd/ctl/config/plan_output.h"

#include <fmt/core.h>

#include "clusterd/codec/json_notice.h"
#include "clusterd/config/root_commands.h"
#include "clusterd/ctl/cluster/forecast.h"
#include "clusterd/ctl/config/config_yaml.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/vm/xml_changes.h"
#include "clusterd/notices/removals.h"

namespace clusterd::ctl {
namespace {

// Returns what follows the path of an added or removed value. Of the mappings, only the devices of
// a VM without XML are short enough to show.
std::string format_added_value(const std::string& path, const Json& value) {
  if (!value.is_object()) return ": " + inline_yaml(value);
  const std::string parent = path.substr(0, path.rfind('.'));
  const bool is_device =
      parent.ends_with(".disks") || parent.ends_with(".networks") || path.ends_with(".cloud_init");
  if (!is_device) return "";
  Json keys = Json::object();
  for (const auto& key : value.items()) {
    if (!key.value().empty()) keys[key.key()] = key.value();
  }
  return ": " + inline_yaml(keys);
}

std::string format_change(const Json& change) {
  const std::string path = field(change, "path");
  const std::string op = field(change, "op");
  if (change.contains("diff")) return format_xml_change(change);
  if (op == "replace") {
    return fmt::format("~ {}: {} -> {}\n", path, inline_yaml(change.at("before")),
                       inline_yaml(change.at("after")));
  }
  const Json& value = change.at(op == "add" ? "after" : "before");
  return fmt::format("{} {}{}\n", op == "add" ? '+' : '-', path, format_added_value(path, value));
}

std::string format_consequence(const Consequence& consequence) {
  const auto& [vm, step, node, reason] = consequence;
  if (step == NextStep::reconfigure) return vm + ": " + render(reason) + "\n";
  if (step == NextStep::wait) {
    return fmt::format("{} will be pending{}: {}\n", vm, node.empty() ? "" : " for " + node,
                       render(reason));
  }
  return fmt::format("{} will {} on {}\n", vm, step == NextStep::start ? "start" : "stop", node);
}

// The daemon hides these values, so they come from the operator's own files.
Json root_commands_json(const config::ChangePlan& plan, const Json& changes) {
  Declarations applied = plan.request.upsert;
  for (const auto& [name, vm] : plan.request.upsert.vms) {
    const auto profile = plan.stored.profiles.find(vm.profile);
    if (profile != plan.stored.profiles.end()) applied.profiles.insert(*profile);
  }
  std::vector<std::string> changed;
  for (const Json& change : changes) changed.push_back(field(change, "path"));
  Json commands = Json::array();
  for (const auto& one : config::root_commands(applied, changed)) {
    commands.push_back({{"path", one.path}, {"command", one.command}});
  }
  return commands;
}

std::string format_review(const Json& json, const ConfigurationReview& review, bool verbose) {
  if (json.at("changes").empty()) return "No changes\n";
  std::string text = format_changes(json.at("changes"));
  for (const auto& [vm, profile] : review.through_profile) {
    text += fmt::format("~ {}: changed by profile {}\n", vm, profile);
  }
  for (const Json& one : json.value("runs_as_root", Json::array())) {
    // JSON escapes the characters with which a command could hide itself on a terminal.
    text += fmt::format("! {} runs as root: {}\n", field(one, "path"),
                        one.at("command").dump(-1, ' ', true, Json::error_handler_t::replace));
  }
  for (const Consequence& one : review.consequences) text += format_consequence(one);
  text += format_migrations(review.migrations);
  for (const ViolationReport& one : review.violations) {
    text += fmt::format("{} will keep violating a placement rule on {}: {}\n", one.vm, one.node,
                        render(one.reason));
  }
  text += format_reserve("Reserve afterwards", review.reserve, false, verbose);
  if (review.blocked_by) text += "No VM can start at present: " + render(review.blocked_by) + "\n";
  return text + format_removals(review.removals);
}

std::vector<Notice> steps_of(const config::ChangePlan& plan) {
  std::vector<Notice> steps = plan.identities.steps;
  steps.insert(steps.end(), plan.volumes.steps.begin(), plan.volumes.steps.end());
  steps.insert(steps.end(), plan.moves.steps.begin(), plan.moves.steps.end());
  return steps;
}

}  // namespace

Json plan_json(const config::ChangePlan& plan, Json review, bool shows_commands) {
  add_xml_diffs(plan.stored, plan.request.upsert, review.at("changes"));
  if (shows_commands) review["runs_as_root"] = root_commands_json(plan, review.at("changes"));
  for (const Notice& step : steps_of(plan)) review["volumes"].push_back(notice_json(step));
  for (const Json& removal : json_of(plan.moves.removals)) review["removals"].push_back(removal);
  return review;
}

std::string format_plan(const Json& json, const config::ChangePlan& plan,
                        const ConfigurationReview& review, bool verbose) {
  const bool only_moves = json.at("changes").empty() && !plan.moves.moves.empty();
  std::string text = only_moves ? "" : format_review(json, review, verbose);
  for (const Notice& step : steps_of(plan)) text += render(step) + "\n";
  return text + format_removals(plan.moves.removals);
}

std::string format_removals(const std::vector<Removal>& removals) {
  std::string text;
  for (const auto& [name, what, by, at] : removals) {
    text += "! " + render(notice::ctl_removal(name, what, by, at)) + "\n";
  }
  return text;
}

std::string format_changes(const Json& changes) {
  std::string text;
  for (const Json& change : changes) text += format_change(change);
  return text;
}

}  // namespace clusterd::ctl
