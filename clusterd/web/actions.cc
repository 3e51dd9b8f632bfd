#include "clusterd/web/actions.h"

#include <nlohmann/json.hpp>

#include "clusterd/base/text.h"
#include "clusterd/model/api/acknowledgement_period.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/notices/acknowledgements.h"
#include "clusterd/notices/web.h"

namespace clusterd::web {
namespace {

template <VmCommandKind kKind>
ControlRequest vm_action(Arguments& given) {
  return VmCommand{.name = given.text("name"),
                   .kind = kKind,
                   .wait = false,
                   .to = given.text("to"),
                   .as_task = true};
}

template <BackupJobKind kKind>
ControlRequest backup_action(Arguments& given) {
  return BackupCommand{.kind = kKind, .vm = given.text("name")};
}

std::string required_text(Arguments& given, const char* key) {
  if (given.text(key).empty()) given.reject(notice::api_missing_parameter(key));
  return given.text(key);
}

template <SnapshotAction kAction>
ControlRequest snapshot_action(Arguments& given) {
  return SnapshotCommand{.action = kAction,
                         .vm = given.text("name"),
                         .name = required_text(given, "snapshot"),
                         .description = given.text("description"),
                         .wait = false};
}

// An empty repository would mean a revert, and an empty point the newest one, which may change.
ControlRequest restore_action(Arguments& given) {
  if (given.text("confirm") != given.text("name")) given.reject(notice::api_vm_not_confirmed());
  return RestoreRequest{given.text("name"),
                        RestoreOrder{.repository = required_text(given, "repository"),
                                     .point = required_text(given, "point")}};
}

// `clusterctl get vm -o yaml` sends the same request.
ControlRequest yaml_action(Arguments&) {
  return ExportConfiguration{};
}

template <NodeCommandKind kKind>
ControlRequest node_action(Arguments& given) {
  return NodeCommand{.name = given.text("name"), .kind = kKind, .reason = given.text("reason")};
}

ControlRequest confirm_dead_action(Arguments& given) {
  if (given.text("confirm") != given.text("name")) given.reject(notice::api_node_not_confirmed());
  return node_action<NodeCommandKind::confirm_dead>(given);
}

ControlRequest plan_test_action(Arguments& given) {
  return SiteTestRequest{.plan = given.text("name"), .wait = false};
}

// The engine compares the name with the plan's other site (P5).
ControlRequest failover_action(Arguments& given) {
  if (given.text("confirm").empty()) given.reject(notice::api_site_not_confirmed());
  return SiteCommand{.plan = given.text("name"),
                     .kind = SiteOpKind::failover,
                     .confirm_down = given.text("confirm"),
                     .wait = false};
}

ControlRequest console_action(Arguments& given) {
  return OpenConsole{given.text("name")};
}

ControlRequest cancel_action(Arguments& given) {
  return CancelTask{given.task("name").value_or(TaskId{}), false};
}

ControlRequest acknowledge_action(Arguments& given) {
  const auto period = parse_acknowledgement_period(given.text("for"));
  if (!period) given.reject(notice::acknowledgement_period_invalid(given.text("for")));
  return AcknowledgeAlarm{given.text("name"), required_text(given, "fingerprint"),
                          required_text(given, "reason"), period.value_or(Duration(0))};
}

ControlRequest unacknowledge_action(Arguments& given) {
  return UnacknowledgeAlarm{given.text("name")};
}

Action immediate(Action action) {
  action.immediate = true;
  return action;
}

std::vector<Action> actions_on_vms() {
  return {
      {{"/api/v1/vms/{name}/start", {}, vm_action<VmCommandKind::start>},
       "Start",
       "The VM is started on the best node."},
      {{"/api/v1/vms/{name}/stop", {}, vm_action<VmCommandKind::stop>},
       "Stop",
       "The guest is shut down, and stays off until it is started again.",
       Preview::vm},
      {{"/api/v1/vms/{name}/power-off", {}, vm_action<VmCommandKind::force_stop>},
       "Power off",
       "The guest is powered off without a shutdown, and stays off until it is started again. Data "
       "that it has not written to its disks is lost.",
       Preview::power_off},
      {{"/api/v1/vms/{name}/restart", {}, vm_action<VmCommandKind::restart>},
       "Restart",
       "The guest is shut down and started again. Its services are unavailable meanwhile.",
       Preview::vm},
      {{"/api/v1/vms/{name}/migrate", {"to"}, vm_action<VmCommandKind::migrate>},
       "Migrate",
       "The VM moves to another node, together with the VMs that must share its node. A VM with "
       "the policy `migration: restart` is restarted there.",
       Preview::targets,
       TaskKind::migration},
      immediate({{"/api/v1/vms/{name}/console", {}, console_action},
                 "Console",
                 "Returns the `ticket` for one WebSocket to the VM's screen.",
                 Preview::screen}),
      {{"/api/v1/vms/{name}/backup", {}, backup_action<BackupJobKind::backup>},
       "Back up",
       "The VM is backed up to the repository of its policy."},
      {{"/api/v1/vms/{name}/test-backup", {}, backup_action<BackupJobKind::test>},
       "Test backup",
       "The newest restore point is tested in an isolated copy of the VM."},
      {{"/api/v1/vms/{name}/snapshot",
        {"snapshot", "description"},
        snapshot_action<SnapshotAction::create>},
       "Take snapshot",
       "The present state of the disks is kept inside their images, without the guest's memory. A "
       "running guest continues to run.",
       Preview::new_snapshot},
      {{"/api/v1/vms/{name}/revert", {"snapshot"}, snapshot_action<SnapshotAction::revert>},
       "Revert",
       "The disks and the firmware state return to the snapshot. Everything that was written since "
       "then is lost, and a running guest is powered off.",
       Preview::revert},
      {{"/api/v1/vms/{name}/delete-snapshot",
        {"snapshot"},
        snapshot_action<SnapshotAction::remove>},
       "Delete snapshot",
       "The snapshot is deleted. The present data of the VM does not change.",
       Preview::delete_snapshot},
      {{"/api/v1/vms/{name}/restore", {"repository", "point", "confirm"}, restore_action},
       "Restore",
       "The disks and the firmware state are replaced with those of the restore point. Everything "
       "that was written since then is lost, and a running guest is powered off.",
       Preview::restore,
       TaskKind::restore},
      immediate({{"/api/v1/vms/{name}/yaml", {}, yaml_action},
                 "Show YAML",
                 "Returns the declaration of the VM as `yaml`, and changes nothing.",
                 Preview::yaml})};
}

std::vector<Action> actions_on_other_objects() {
  return {
      {{"/api/v1/nodes/{name}/drain", {"reason"}, node_action<NodeCommandKind::drain>},
       "Drain",
       "The node enters maintenance mode, and its VMs move to other nodes.",
       Preview::drain,
       TaskKind::drain},
      immediate(
          {{"/api/v1/nodes/{name}/undrain", {"reason"}, node_action<NodeCommandKind::undrain>},
           "Undrain",
           "The node leaves maintenance mode."}),
      immediate({{"/api/v1/nodes/{name}/confirm-dead", {"confirm", "reason"}, confirm_dead_action},
                 "Confirm dead",
                 "The node's VMs are recovered without fencing. If the node is still running, they "
                 "will run twice and corrupt their disks.",
                 Preview::death}),
      {{"/api/v1/plans/{name}/test", {}, plan_test_action},
       "Test",
       "Isolated copies of the plan's VMs are started and checked at this standby site."},
      {{"/api/v1/plans/{name}/failover", {"confirm"}, failover_action},
       "Fail over",
       "The plan's VMs start at this site, and lose all that they wrote after their recovery "
       "points. If a host of the other site is still running, they will run twice.",
       Preview::failover},
      {{"/api/v1/tasks/{name}/cancel", {}, cancel_action},
       "Cancel task",
       "The task ends without completing its work.",
       Preview::task},
      immediate(
          {{"/api/v1/alarms/{name}/acknowledge",
            {"fingerprint", "reason", "for"},
            acknowledge_action},
           "Acknowledge",
           "The warning stays visible, but causes no alert. It is raised again when the period "
           "ends, or when the problem becomes worse.",
           Preview::alarm}),
      immediate({{"/api/v1/alarms/{name}/unacknowledge", {}, unacknowledge_action},
                 "Unacknowledge",
                 "The warning is raised again."})};
}

}  // namespace

const std::vector<Action>& actions() {
  static const std::vector<Action> kActions = [] {
    std::vector<Action> all = actions_on_vms();
    for (const Action& action : actions_on_other_objects()) all.push_back(action);
    return all;
  }();
  return kActions;
}

std::optional<ActionTarget> find_action(const std::string& path) {
  for (const Action& action : actions()) {
    const auto found = match_route(action.route, path);
    if (found) return ActionTarget{&action, found->front().second};
  }
  return std::nullopt;
}

std::optional<Parameters> parse_body(std::string_view body) {
  Parameters members;
  if (body.empty()) return members;
  const auto object = nlohmann::json::parse(body, nullptr, false);
  if (!object.is_object()) return std::nullopt;
  for (const auto& [key, value] : object.items()) {
    if (!value.is_string()) return std::nullopt;
    members.emplace_back(key, value.get<std::string>());
    if (has_control(key) || has_control(members.back().second)) return std::nullopt;
  }
  return members;
}

std::variant<ControlRequest, Notice> action_request(const ActionTarget& target,
                                                    std::string_view body) {
  const auto members = parse_body(body);
  if (!members) return notice::api_invalid_body();
  return route_request(target.action->route, {{"name", target.subject}}, *members);
}

Role role_for(const Action& action) {
  Arguments example(Parameters{{"name", "example"}});
  return classify(action.route.request(example)).needs;
}

}  // namespace clusterd::web
