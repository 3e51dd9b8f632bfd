// The buttons of VMs, snapshots, nodes, plans and tasks.
#include <fmt/core.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/model/api/permission.h"
#include "clusterd/web/offers.h"
#include "clusterd/web/view_actions.h"

namespace clusterd::web {
namespace {

// Gives `object` the `buttons` of the possible offers, and the `refusals` of the others. `base` is
// the path of their subject, such as "/vms/web1".
void add_offers(Json& object, const std::string& base, const std::vector<Offer>& offers,
                ActionChecks& checks, const std::string& query = "") {
  Json buttons = Json::array();
  Json refusals = Json::array();
  for (const Offer& offer : offers) {
    if (!offer.is_useful) continue;
    const std::string path = fmt::format("{}/{}", base, offer.verb);
    const auto target = find_action(std::string(kApiRoot) + path);
    if (!target) continue;
    const ActionChecks::Result& result = checks.check(*target, offer.body);
    if (result.is_possible()) buttons.push_back(button_view(*target, path, query, result));
    if (!result.refusal) continue;
    refusals.push_back(notice_view(result.refusal));
    refusals.back()["title"] = target->action->title;
  }
  object["buttons"] = std::move(buttons);
  object["has_refusals"] = !refusals.empty();
  object["refusals"] = std::move(refusals);
}

void add_vm_buttons(Json& view, const StatusReport& status, ActionChecks& checks) {
  const VmReport* vm = find_vm(status, text_at(view, "name"));
  if (vm == nullptr) return;
  const std::string base = "/vms/" + vm->name;
  add_offers(view, base, vm_offers(status, *vm), checks);
  for (Json& snapshot : view.at("disk_snapshots")) {
    const std::string name = text_at(snapshot, "name");
    const Parameters body = snapshot_body(name);
    add_offers(snapshot, base, {Offer{"revert", true, body}, Offer{"delete-snapshot", true, body}},
               checks, "?snapshot=" + name);
  }
  view["restorable"] = checks.check(action_at(base + "/restore"), restore_body()).is_possible();
}

void add_node_buttons(Json& view, const StatusReport& status, ActionChecks& checks) {
  const NodeReport* node = find_node(status, text_at(view, "name"));
  if (node == nullptr) return;
  const NodeStatus state = node->state;
  const bool absent =
      state == NodeStatus::lost || state == NodeStatus::fencing || state == NodeStatus::unknown;
  add_offers(view, "/nodes/" + node->name,
             {Offer{"drain", state == NodeStatus::online},
              Offer{"undrain", state == NodeStatus::maintenance}, Offer{"confirm-dead", absent}},
             checks);
}

void add_plan_buttons(Json& view, const StatusReport& status, ActionChecks& checks) {
  const auto& plans = status.disaster_recovery.plans;
  const auto plan = std::ranges::find(plans, text_at(view, "name"), &RecoveryPlanReport::name);
  if (plan == plans.end()) return;
  const bool standby = !plan->owner;
  add_offers(view, "/plans/" + plan->name,
             {Offer{"test", standby}, Offer{"failover", standby, failover_body(plan->peer)}},
             checks);
}

// The page of the confirmation checks each selected VM. This only omits what no VM could use.
void add_checkboxes(Json& view, const StatusReport& status,
                    const std::vector<RoleBinding>& bindings) {
  const Principal reader{"", bindings};
  bool any = false;
  for (Json& row : view.at("table").at("rows")) {
    const VmReport* vm = find_vm(status, text_at(row, "name"));
    const bool selectable =
        vm != nullptr && status.synced && (bindings.empty() || covers(reader, vm->labels));
    row["selectable"] = selectable;
    any = any || selectable;
  }
  const auto hosts = std::ranges::count_if(status.nodes, [](const NodeReport& node) {
    return node.state != NodeStatus::dead && node.role != NodeRole::quorum;
  });
  view["any_selectable"] = any;
  view["max_selected"] = kMaxSelectedVms;
  view["has_other_host"] = hosts > 1;
  view["has_repositories"] = !status.backups.repositories.empty();
}

}  // namespace

void add_buttons(Json& view, const StatusReport& status, const std::vector<RoleBinding>& bindings,
                 ActionChecks& checks) {
  if (view.contains("table")) add_checkboxes(view, status, bindings);
  if (Json& vm = view["vm_page"]; !vm.is_null()) add_vm_buttons(vm, status, checks);
  if (Json& node = view["node_page"]; !node.is_null()) add_node_buttons(node, status, checks);
  if (Json& recovery = view["disaster_recovery"]; !recovery.is_null()) {
    for (Json& plan : recovery.at("plans")) add_plan_buttons(plan, status, checks);
  }
  if (Json& tasks = view["tasks"]; !tasks.is_null()) {
    for (Json& task : tasks.at("rows")) {
      add_offers(task, "/tasks/" + text_at(task, "id"),
                 {Offer{"cancel", task.at("open").get<bool>()}}, checks);
    }
  }
}

}  // namespace clusterd::web
