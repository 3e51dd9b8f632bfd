#include "clusterd/web/view_actions.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/notices/render.h"
#include "clusterd/web/advice.h"
#include "clusterd/web/format.h"

namespace clusterd::web {
namespace {

// Each offer is the last part of an action's path, and whether the action is applicable now.
using Offers = std::vector<std::pair<std::string_view, bool>>;

// `query` is passed to the page that asks for the confirmation.
Json button_view(const ActionTarget& target, const std::string& path, const std::string& query) {
  return {{"path", path},
          {"query", query},
          {"subject", target.subject},
          {"title", target.action->title},
          {"asks", target.action->preview != Preview::none},
          {"screen", target.action->preview == Preview::screen},
          {"needs", std::string(yaml_value(role_for(*target.action)))}};
}

Json buttons_of(const char* collection, const std::string& subject, const Offers& offers,
                const std::string& query = "") {
  Json buttons = Json::array();
  for (const auto& [verb, applicable] : offers) {
    const std::string path = fmt::format("/{}/{}/{}", collection, subject, verb);
    const auto target = applicable ? find_action(std::string(kApiRoot) + path) : std::nullopt;
    if (target) buttons.push_back(button_view(*target, path, query));
  }
  return buttons;
}

Offers vm_offers(const Json& vm, bool has_policy) {
  const auto desired = enum_at<DesiredState>(vm, "desired");
  const auto state = enum_at<VmStatus>(vm, "state");
  const bool started = desired == DesiredState::running;
  const bool runs = started && state == VmStatus::running;
  const bool down = state == VmStatus::stopped || state == VmStatus::failed;
  return {{"start", desired == DesiredState::stopped || (started && down)},
          {"console", !down},
          {"migrate", runs},
          {"restart", runs},
          {"stop", started},
          {"snapshot", desired != DesiredState::unmanaged},
          {"backup", has_policy},
          {"test-backup", has_policy}};
}

void add_vm_buttons(Json& vm) {
  const std::string name = vm.at("name");
  vm["buttons"] = buttons_of("vms", name, vm_offers(vm, !vm.at("backup").is_null()));
  for (Json& snapshot : vm.at("disk_snapshots")) {
    const Offers offers{{"revert", snapshot.at("ready") == true},
                        {"delete-snapshot", snapshot.at("busy") == false}};
    snapshot["buttons"] = buttons_of("vms", name, offers, "?snapshot=" + text_at(snapshot, "name"));
  }
}

// The action or the page that does the work of a command of clusterctl.
struct Equivalent {
  std::string_view words;
  const char* path;       // "{}" stands for the name that follows the words
  const char* link = "";  // the text of a link to that page; empty for an action
};
constexpr Equivalent kEquivalents[] = {
    {"vm start", "/vms/{}/start"},
    {"vm stop", "/vms/{}/stop"},
    {"vm restart", "/vms/{}/restart"},
    {"vm migrate", "/vms/{}/migrate"},
    {"backup now", "/vms/{}/backup"},
    {"backup test", "/vms/{}/test-backup"},
    {"node drain", "/nodes/{}/drain"},
    {"node undrain", "/nodes/{}/undrain"},
    {"node confirm-dead", "/nodes/{}/confirm-dead"},
    {"site test", "/plans/{}/test"},
    {"explain vm VM", "/vms?problems=1", "List the VMs with a problem"},
    {"explain vm", "/vms/{}", "Open {}"},
    {"vm show", "/vms/{}", "Open {}"},
    {"history --vm", "/events?history_vm={}", "Show the events of {}"},
    {"history --node", "/events?history_node={}", "Show the events of {}"},
    {"failover list", "/events#failovers", "Show the failovers"},
    {"backup status", "/backups", "Show the backups"},
    {"mirror show", "/storage#mirror-{}", "Show {}"},
    {"site status", "/sites", "Show the sites"},
    {"site status", "/sites#plan-{}", "Show the plan {}"},
    {"task show", "/tasks#task-{}", "Show task {}"}};

// Returns the name in `command`, which is empty if the row has none, or nullopt for another
// command.
std::optional<std::string> match_command(const Equivalent& row, const std::string& command) {
  const std::string words = fmt::format("clusterctl {}", row.words);
  if (std::string_view(row.path).find("{}") == std::string_view::npos) {
    return command == words ? std::optional<std::string>("") : std::nullopt;
  }
  if (!command.starts_with(words + " ")) return std::nullopt;
  const std::string name = command.substr(words.size() + 1);
  const bool is_placeholder =
      std::ranges::all_of(name, [](char c) { return c >= 'A' && c <= 'Z'; });
  return is_name(name) && !is_placeholder ? std::optional(name) : std::nullopt;
}

void add_equivalent(Json& advice, const std::string& page, bool with_actions) {
  advice.update({{"button", nullptr}, {"link", nullptr}, {"here", false}});
  for (const Equivalent& row : kEquivalents) {
    const auto name = match_command(row, text_at(advice, "command"));
    if (!name) continue;
    const std::string path = fmt::format(fmt::runtime(row.path), *name);
    if (*row.link != 0) {
      advice["link"] = {{"href", path}, {"text", fmt::format(fmt::runtime(row.link), *name)}};
      advice["here"] = path == page;
    } else if (with_actions) {
      advice["button"] = button_view(find_action(std::string(kApiRoot) + path).value(), path, "");
    }
    return;
  }
}

// The actions on a selection of VMs.
struct BulkAction {
  std::string_view verb;
  const char* outcome;
  const char* skipped;
};
constexpr BulkAction kBulkActions[] = {
    {"start", "Will be started on the best node", "Skipped: it is already started, or unmanaged"},
    {"stop", "Will be shut down, and stay off", "Skipped: it is already stopped, or unmanaged"},
    {"restart", "Will be shut down and started again", "Skipped: it is not running"},
    {"migrate", "Will move to the best other node", "Skipped: it is not running"},
    {"backup", "Will be backed up", "Skipped: it has no backup policy"}};

Json selected_vm(const BulkAction& action, const Json& status, const Json& vm) {
  const VmRow row = row_of(vm);
  const bool has_policy =
      action.verb == "backup" && !vm_backup_view(status, text_at(vm, "name")).is_null();
  const bool applies =
      std::ranges::count(vm_offers(vm, has_policy), Offers::value_type(action.verb, true)) != 0;
  return {{"name", vm.at("name")},
          {"node", vm.at("node")},
          {"tone", css_class(tone_of(row.state, row.health))},
          {"label", vm_label(row.state, row.health)},
          {"path", applies ? fmt::format("/vms/{}/{}", row.name, action.verb) : ""},
          {"outcome", applies ? action.outcome : action.skipped}};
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

// Adds what the VM would lose. assets/vms.js adds the restore point, which is not in the state.
Json disks_preview(const ActionTarget& target, const Arguments& given, const Json& status,
                   const Query& query) {
  const ControlReply listed = query(GetSnapshots{target.subject});
  Json view = vm_preview(target.subject, false, status, query);
  if (view.is_null() || listed.payload.empty()) return nullptr;
  const Json snapshots = snapshots_view(status, Json::parse(listed.payload));
  const Preview preview = target.action->preview;
  if (preview == Preview::new_snapshot) {
    std::string name = text_at(status.at("cluster"), "time").substr(0, 19);
    std::erase_if(name, [](char c) { return c == '-' || c == ':'; });
    std::ranges::replace(name, 'T', '-');
    view["new_snapshot"] = name;  // as clusterctl names it
    return view;
  }
  if (preview != Preview::delete_snapshot) {
    const Json& vm = view.at("vm");
    const bool starts =
        enum_at<DesiredState>(vm, "desired") == DesiredState::running && vm.at("hold").is_null();
    view["overwrites"] = {{"host_name", vm.at("node")}, {"starts", starts}};
  }
  if (preview == Preview::restore) {
    if (given.text("point").empty() || given.text("repository").empty()) return nullptr;
    std::string lost;
    for (const Json& snapshot : snapshots) {
      if (snapshot.at("ready") == true) add_to_list(lost, text_at(snapshot, "name"));
    }
    view["restore"] = {{"point", given.text("point")},
                       {"repository", given.text("repository")},
                       {"lost_snapshots", lost}};
    return view;
  }
  for (const Json& snapshot : snapshots) {
    if (snapshot.at("name") != given.text("snapshot")) continue;
    view["snapshot"] = snapshot;
    return view;
  }
  return nullptr;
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
    return {{"back", "/sites"},
            {"plan", plan},
            {"points", points},
            {"findings", findings},
            {"typed", plan.at("peer")}};
  }
  return nullptr;
}

Json task_preview(const std::string& id, const Json& status) {
  for (const Json& task : status.at("tasks")) {
    if (task.at("id") == id) return {{"back", "/tasks"}, {"task", task}};
  }
  return nullptr;
}

Json alarm_preview(const std::string& id, const Json& status) {
  Json group = Json::array();
  for (const Json& alarm : status.at("alarms")) {
    if (alarm.at("problem") == id) group.push_back(alarm);
  }
  if (group.empty() || group.front().at("fingerprint").is_null()) return nullptr;
  Json alarms = alarms_view(group);
  alarms.at("expanded_alarms").front()["advice"] = nullptr;
  return {{"back", "/"},
          {"warning", {{"alarms", alarms}, {"fingerprint", group.front().at("fingerprint")}}}};
}

Json preview_of(const ActionTarget& target, const Arguments& given, const Json& status,
                const Query& query) {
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
    case Preview::alarm:
      return alarm_preview(target.subject, status);
    case Preview::task:
      return task_preview(target.subject, status);
    case Preview::new_snapshot:
    case Preview::revert:
    case Preview::delete_snapshot:
    case Preview::restore:
      return disks_preview(target, given, status, query);
    case Preview::screen:
    case Preview::yaml:
    case Preview::none:
      break;
  }
  return nullptr;
}

}  // namespace

void add_buttons(Json& view) {
  if (Json& vm = view["vm_page"]; !vm.is_null()) add_vm_buttons(vm);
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

void link_advice(Json& view, const std::string& path, bool with_actions) {
  if (!view.is_structured()) return;
  for (Json& part : view) link_advice(part, path, with_actions);
  const auto advice = view.find("advice");
  if (advice != view.end() && advice->contains("runbook"))
    add_equivalent(*advice, path, with_actions);
}

Json selection_view(const Arguments& given, const Json& status) {
  const std::string verb = given.text("action");
  const auto* bulk = std::ranges::find(kBulkActions, std::string_view(verb), &BulkAction::verb);
  if (bulk == std::end(kBulkActions)) return nullptr;
  const std::set<std::string> names = given.texts("vm");
  Json rows = Json::array();
  std::size_t affected = 0;
  for (const Json& vm : status.at("vms")) {
    if (!names.contains(vm.at("name").get_ref<const std::string&>())) continue;
    rows.push_back(selected_vm(*bulk, status, vm));
    affected += text_at(rows.back(), "path").empty() ? 0U : 1U;
  }
  if (rows.empty()) return nullptr;
  const Action& action = *find_action(fmt::format("{}/vms/VM/{}", kApiRoot, verb)).value().action;
  return {{"title", action.title},
          {"effect", action.effect},
          {"needs", std::string(yaml_value(role_for(action)))},
          {"selected", count_text(rows.size(), "VM", "VMs")},
          {"affected", affected == 0 ? "" : count_text(affected, "VM", "VMs")},
          {"rows", rows}};
}

Json confirmation_view(const ActionTarget& target, const Arguments& given, const Json& status,
                       const Query& query) {
  Json view = preview_of(target, given, status, query);
  if (view.is_null()) return view;
  view["title"] = target.action->title;
  view["effect"] = target.action->effect;
  view["subject"] = target.subject;
  view["needs"] = std::string(yaml_value(role_for(*target.action)));
  return view;
}

}  // namespace clusterd::web
