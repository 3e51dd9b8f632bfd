#include "clusterd/web/view_actions.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/rfc3339.h"
#include "clusterd/notices/render.h"
#include "clusterd/web/format.h"

namespace clusterd::web {
namespace {

// Each offer is the last part of an action's path, and whether the action is applicable now.
Json buttons_of(const char* collection, const std::string& subject,
                std::initializer_list<std::pair<const char*, bool>> offers) {
  Json buttons = Json::array();
  for (const auto& [verb, applicable] : offers) {
    const std::string path = fmt::format("/{}/{}/{}", collection, subject, verb);
    const auto target = applicable ? find_action(std::string(kApiRoot) + path) : std::nullopt;
    if (!target) continue;
    buttons.push_back({{"path", path},
                       {"subject", subject},
                       {"title", target->action->title},
                       {"asks", target->action->preview != Preview::none},
                       {"screen", target->action->preview == Preview::screen},
                       {"needs", std::string(yaml_value(role_for(*target->action)))}});
  }
  return buttons;
}

Json vm_buttons(const Json& vm) {
  const auto desired = enum_at<DesiredState>(vm, "desired");
  const auto state = enum_at<VmStatus>(vm, "state");
  const bool started = desired == DesiredState::running;
  const bool runs = started && state == VmStatus::running;
  const bool down = state == VmStatus::stopped || state == VmStatus::failed;
  const bool has_policy = !vm.at("backup").is_null();
  return buttons_of("vms", text_at(vm, "name"),
                    {{"start", desired == DesiredState::stopped || (started && down)},
                     {"console", !down},
                     {"migrate", runs},
                     {"restart", runs},
                     {"stop", started},
                     {"backup", has_policy},
                     {"test-backup", has_policy}});
}

Json node_buttons(const Json& node) {
  const auto state = enum_at<NodeStatus>(node, "state");
  const bool absent =
      state == NodeStatus::lost || state == NodeStatus::fencing || state == NodeStatus::unknown;
  return buttons_of("nodes", text_at(node, "name"),
                    {{"drain", state == NodeStatus::online},
                     {"undrain", state == NodeStatus::maintenance},
                     {"confirm-dead", absent}});
}

// Each of these previews is null if its subject does not exist.

Json vm_preview(const std::string& name, bool migrates, const Json& status, const Query& query) {
  const ControlReply reply = query(ExplainVm{name});
  if (reply.payload.empty()) return nullptr;
  const Json vm = vm_view(status, Json::parse(reply.payload));
  Json targets = Json::array();
  for (const Json& candidate : vm.at("nodes")) {
    if (candidate.at("node") != vm.at("node")) targets.push_back(candidate);
  }
  return {{"back", "/vms/" + name}, {"vm", vm}, {"migrates", migrates}, {"targets", targets}};
}

Json node_preview(const std::string& name, bool drains, const Json& status, const Query& query) {
  const Json node = node_view(status, name);
  if (node.is_null()) return nullptr;
  WhatIf question;
  (drains ? question.drain : question.down).insert(name);
  const Json forecast = what_if_view(query(question));
  // The forecast of a failure assumes that no operator confirms it.
  const bool applies = drains || forecast.at("code") != "blocked";
  return {{"back", "/nodes/" + name},
          {"host", node},
          {"forecast", applies ? forecast : Json()},
          {"typed", drains ? "" : name}};
}

Json failover_preview(const std::string& name, const Json& status, const Query& query) {
  for (const Json& plan : status.at("disaster_recovery").at("plans")) {
    if (plan.at("name") != name) continue;
    const auto instant = parse_time(text_at(plan, "instant_time"));
    Json points = Json::array();
    for (const Json& vm : plan.at("vms")) {
      Json row{{"name", vm.at("name")}, {"point", nullptr}};
      const auto newest = parse_time(text_at(vm, "point_time"));
      if (newest && !vm.at("age_ms").is_null()) {
        const ClusterTime used = std::min(*newest, instant.value_or(*newest));
        row["point"] = day_of(format_time(used)) + " " + clock_of(format_time(used));
        row["age"] = duration_text(vm.at("age_ms").get<std::int64_t>() + (*newest - used).count());
      }
      points.push_back(std::move(row));
    }
    Json findings = Json::array();
    const ControlReply check = query(CheckPlan{name});
    for (const Notice& finding : check.notices) {
      findings.push_back({{"code", finding.code()}, {"message", render(finding)}});
    }
    return {{"back", "/#sites"},
            {"plan", plan},
            {"points", points},
            {"findings", findings},
            {"typed", plan.at("peer")}};
  }
  return nullptr;
}

Json task_preview(const std::string& id, const Json& status) {
  for (const Json& task : status.at("tasks")) {
    if (task.at("id") == id) return {{"back", "/#tasks"}, {"task", task}};
  }
  return nullptr;
}

Json preview_of(const ActionTarget& target, const Json& status, const Query& query) {
  const Preview preview = target.action->preview;
  switch (preview) {
    case Preview::vm:
    case Preview::targets:
      return vm_preview(target.subject, preview == Preview::targets, status, query);
    case Preview::drain:
    case Preview::death:
      return node_preview(target.subject, preview == Preview::drain, status, query);
    case Preview::failover:
      return failover_preview(target.subject, status, query);
    case Preview::task:
      return task_preview(target.subject, status);
    case Preview::screen:
    case Preview::none:
      break;
  }
  return nullptr;
}

}  // namespace

void add_buttons(Json& view) {
  if (Json& vm = view["vm_page"]; !vm.is_null()) vm["buttons"] = vm_buttons(vm);
  if (Json& node = view["node_page"]; !node.is_null()) node["buttons"] = node_buttons(node);
  if (Json& recovery = view["disaster_recovery"]; !recovery.is_null()) {
    for (Json& plan : recovery.at("plans")) {
      const bool standby = plan.at("role") == "standby";
      plan["buttons"] =
          buttons_of("plans", text_at(plan, "name"), {{"test", standby}, {"failover", standby}});
    }
  }
  if (Json& tasks = view["tasks"]; !tasks.is_null()) {
    for (Json& task : tasks.at("rows")) {
      task["buttons"] =
          buttons_of("tasks", text_at(task, "id"), {{"cancel", task.at("cancellable") == true}});
    }
  }
}

Json confirmation_view(const ActionTarget& target, const Json& status, const Query& query) {
  Json view = preview_of(target, status, query);
  if (view.is_null()) return view;
  view["title"] = target.action->title;
  view["effect"] = target.action->effect;
  view["subject"] = target.subject;
  view["needs"] = std::string(yaml_value(role_for(*target.action)));
  return view;
}

}  // namespace clusterd::web
