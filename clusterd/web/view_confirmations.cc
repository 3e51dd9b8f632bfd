// The confirmation of one action: the state of its subject, and what the action would do.
#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <utility>
#include <variant>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/web/advice.h"
#include "clusterd/web/format.h"
#include "clusterd/web/offers.h"
#include "clusterd/web/view_actions.h"

namespace clusterd::web {
namespace {

struct Previewed {
  Json view;          // null if the subject does not exist
  Parameters body{};  // what the form would send without any input
};

Previewed vm_preview(const std::string& name, ReportReader& reader) {
  Previewed made;
  const auto found = reader.vm(name);
  const auto* details = std::get_if<VmDetails>(&found);
  if (details == nullptr) return made;
  const VmReport& vm = details->explanation.vm;
  made.view["back"] = "/vms/" + name;
  made.view["vm"] = vm_view(*reader.status(), *details);
  Json& targets = made.view["targets"] = Json::array();
  for (const ExplainReport::Candidate& one : details->explanation.nodes) {
    if (one.node == vm.node) continue;
    targets.push_back(
        {{"node", one.node}, {"fits", one.fits}, {"reason", notice_view(one.reason)}});
  }
  return made;
}

// assets/points.js adds the restore point, which is not in the state.
Json restore_preview(const Arguments& given, const SnapshotListReport& list) {
  std::string lost;
  for (const SnapshotReport& one : list.snapshots) {
    if (one.state == SnapshotStatus::ready) add_to_list(lost, one.snapshot.name);
  }
  return {{"point", given.text("point")},
          {"repository", given.text("repository")},
          {"lost_snapshots", lost}};
}

// Adds what the VM would lose.
Previewed disks_preview(const ActionTarget& target, const Arguments& given, ReportReader& reader) {
  const auto status = reader.status();
  const VmReport* vm = find_vm(*status, target.subject);
  const auto found = reader.snapshots(target.subject);
  const auto* list = std::get_if<SnapshotListReport>(&found);
  Previewed made = vm_preview(target.subject, reader);
  if (made.view.is_null() || vm == nullptr || list == nullptr) return {};
  const Preview preview = target.action->preview;
  if (preview == Preview::new_snapshot) {
    const std::string name = new_snapshot_name(status->time);
    made.view["new_snapshot"] = name;
    made.body = snapshot_body(name);
    return made;
  }
  if (preview != Preview::delete_snapshot) {
    const bool starts = vm->desired == DesiredState::running && !vm->hold;
    made.view["overwrites"] = {{"host_name", vm->node}, {"starts", starts}};
    made.view["destroys"] = true;
  }
  if (preview == Preview::restore) {
    if (given.text("point").empty() || given.text("repository").empty()) return {};
    made.view["restore"] = restore_preview(given, *list);
    made.body = restore_body();
    return made;
  }
  const std::string chosen = given.text("snapshot");
  for (const Json& snapshot : snapshots_view(*status, *list)) {
    if (text_at(snapshot, "name") != chosen) continue;
    made.view["snapshot"] = snapshot;
    made.body = snapshot_body(chosen);
    return made;
  }
  return {};
}

Previewed node_preview(const std::string& name, bool drains, ReportReader& reader) {
  Previewed made;
  const Json node = node_view(*reader.status(), name);
  if (node.is_null()) return made;
  WhatIf question;
  (drains ? question.drain : question.down).insert(name);
  const Json forecast = forecast_view(reader.what_if(question));
  // The forecast of a failure assumes that no operator confirms it.
  const bool applies = drains || forecast.at("code") != "blocked";
  made.view = {{"back", "/nodes/" + name},
               {"host", node},
               {"forecast", applies ? forecast : Json()},
               {"typed", drains ? "" : name}};
  return made;
}

// A VM starts from the instant that all VMs of its plan share, if there is one.
Json failover_point_view(const RecoveryPlanReport& plan, const ReplicaReport& replica) {
  Json row{{"name", replica.vm}, {"point", nullptr}};
  if (!replica.newest || !replica.age) return row;
  const ClusterTime used = std::min(*replica.newest, plan.instant.value_or(*replica.newest));
  row["point"] = day_of(used) + " " + clock_of(used);
  row["age"] = format_duration(*replica.age + (*replica.newest - used));
  return row;
}

Previewed failover_preview(const std::string& name, ReportReader& reader) {
  Previewed made;
  const auto status = reader.status();
  const auto& plans = status->disaster_recovery.plans;
  const auto plan = std::ranges::find(plans, name, &RecoveryPlanReport::name);
  if (plan == plans.end()) return made;
  Json points = Json::array();
  for (const ReplicaReport& one : plan->vms) points.push_back(failover_point_view(*plan, one));
  made.view = {{"back", "/sites"},
               {"plan", {{"peer", plan->peer}, {"peer_reachable", plan->peer_reachable}}},
               {"points", points},
               {"findings", notices_view(reader.ask(CheckPlan{name}).notices)},
               {"typed", plan->peer}};
  made.body = failover_body(plan->peer);
  return made;
}

Previewed task_preview(const std::string& id, const StatusReport& status) {
  Previewed made;
  for (const TaskReport& report : status.tasks) {
    if (report.task.id.str() != id) continue;
    made.view = {{"back", "/tasks"}, {"task", task_view(report)}};
  }
  return made;
}

Previewed alarm_preview(const std::string& id, const StatusReport& status) {
  Previewed made;
  for (const AlarmGroup& group : group_alarms(status.alarms)) {
    if (group.id != id) continue;
    const Json warning = warning_view(group);
    if (warning.at("fingerprint").is_null()) break;
    made.view = {{"back", "/"}, {"warning", warning}};
    made.body = acknowledgement_body(text_at(warning, "fingerprint"));
  }
  return made;
}

Previewed preview_of(const ActionTarget& target, const Arguments& given, ReportReader& reader) {
  const Preview preview = target.action->preview;
  switch (preview) {
    case Preview::vm:
    case Preview::power_off:
    case Preview::targets:
      return vm_preview(target.subject, reader);
    case Preview::drain:
    case Preview::death:
      return node_preview(target.subject, preview == Preview::drain, reader);
    case Preview::failover:
      return failover_preview(target.subject, reader);
    case Preview::alarm:
      return alarm_preview(target.subject, *reader.status());
    case Preview::task:
      return task_preview(target.subject, *reader.status());
    case Preview::new_snapshot:
    case Preview::revert:
    case Preview::delete_snapshot:
    case Preview::restore:
      return disks_preview(target, given, reader);
    case Preview::screen:
    case Preview::yaml:
    case Preview::none:
      break;
  }
  return {};
}

// A migration has more conditions than a start, such as a compatible CPU. Each check places the VM,
// so the further nodes of a very large cluster are checked as for a start. Returns the result for a
// node that is possible: the reserve may exclude only the best one.
std::optional<ActionChecks::Result> check_targets(Json& view, const ActionTarget& migration,
                                                  ActionChecks& checks) {
  std::optional<ActionChecks::Result> possible;
  std::size_t checked = 0;
  bool skipped_admission = false;
  for (Json& target : view.at("targets")) {
    if (target.at("fits") == false || ++checked > kMaxListedNodes) continue;
    const auto result = checks.forecast(migration, Parameters{{"to", text_at(target, "node")}});
    target["fits"] = result.is_possible();
    target["reason"] = notice_view(result.is_possible() ? result.details.warning : result.refusal);
    skipped_admission = skipped_admission || result.details.skipped_admission;
    if (result.is_possible() && !possible) possible = result;
  }
  view["skipped_admission"] = skipped_admission || checked > kMaxListedNodes;
  return possible;
}

}  // namespace

Json confirmation_view(const ActionTarget& target, const Arguments& given, ReportReader& reader,
                       ActionChecks& checks) {
  Previewed previewed = preview_of(target, given, reader);
  Json view = std::move(previewed.view);
  if (view.is_null()) return view;
  const Action& action = *target.action;
  ActionChecks::Result result = checks.forecast(target, std::move(previewed.body));
  view["reserve_warning"] = notice_view(result.details.warning);
  if (action.preview == Preview::targets) {
    view["migrates"] = true;
    view["best"] = {{"fits", result.is_possible()}, {"node", result.details.target}};
    const auto other = check_targets(view, target, checks);
    if (!result.is_possible() && other) result = *other;
  }
  if (action.preview == Preview::power_off) view["powers_off"] = view["destroys"] = true;
  view["impossible"] = !result.is_possible();
  view["refusal"] = notice_view(result.refusal);
  view["title"] = action.title;
  // The subject of an acknowledgement is an internal name.
  view["heading"] = std::string(action.title) +
                    (action.preview == Preview::alarm ? " the warning" : ": " + target.subject);
  view["effect"] = action.effect;
  view["subject"] = target.subject;
  view["needs"] = result.is_possible() ? result.needs : std::string(yaml_value(role_for(action)));
  return view;
}

}  // namespace clusterd::web
