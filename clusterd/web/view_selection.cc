// The confirmation of an action on several VMs. assets/vms.js sends one command for each row, in
// the order of the rows, which the forecast assumes.
#include <fmt/core.h>

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/web/format.h"
#include "clusterd/web/notice_text.h"
#include "clusterd/web/offers.h"
#include "clusterd/web/view_actions.h"

namespace clusterd::web {
namespace {

struct BulkAction {
  std::string_view verb;
  const char* outcome;
  const char* useless;  // why it is skipped for a VM that it would not change
};
constexpr BulkAction kBulkActions[] = {
    {"start", "Will be started on the best node", "it is already started, or unmanaged"},
    {"stop", "Will be shut down, and stay off", "it is already stopped, or unmanaged"},
    {"power-off", "Will be powered off, and lose its unsaved data", "it is off, or unmanaged"},
    {"restart", "Will be shut down and started again", "it is not running"},
    {"migrate", "Will move", "it is not running, or is already migrating"},
    {"backup", "Will be backed up", "it has no backup policy"}};

Json skipped_row(const VmReport& vm, const std::string& cause) {
  return {{"name", vm.name},
          {"node", vm.node},
          {"tone", css_class(tone_of(vm.state, vm.health))},
          {"label", vm_label(vm.state, vm.health)},
          {"path", ""},
          {"to", ""},
          {"warning", nullptr},
          {"outcome", "Skipped: " + cause}};
}

// The command names the target. A VM that its affinity group has already taken there would
// otherwise migrate once more, and take the group along.
Json forecast_row(const BulkAction& action, const VmReport& vm,
                  const ActionChecks::Result& result) {
  Json row = skipped_row(
      vm, result.refusal ? web_text(*result.refusal) : "it is not permitted, or not possible now");
  if (!result.is_possible()) return row;
  const CommandForecast& details = result.details;
  std::string outcome = action.outcome;
  if (!details.target.empty()) outcome += " to " + details.target;
  if (details.follows) outcome += ", with its affinity group";
  row["path"] = fmt::format("/vms/{}/{}", vm.name, action.verb);
  row["to"] = details.target;
  row["warning"] = notice_view(details.warning);
  row["outcome"] = outcome;
  return row;
}

}  // namespace

Json selection_view(const Arguments& given, ReportReader& reader, ActionChecks& checks) {
  const std::string verb = given.text("action");
  const auto* bulk = std::ranges::find(kBulkActions, std::string_view(verb), &BulkAction::verb);
  if (bulk == std::end(kBulkActions)) return nullptr;
  const auto status = reader.status();
  Json rows = Json::array();
  std::vector<ActionChecks::Order> orders;
  std::vector<std::pair<std::size_t, const VmReport*>> ordered;  // the row and the VM of each order
  for (const std::string& name : given.texts("vm")) {
    const VmReport* vm = find_vm(*status, name);
    if (vm == nullptr) continue;
    if (rows.size() == kMaxSelectedVms) return nullptr;
    const std::vector<Offer> offers = vm_offers(*status, *vm);
    if (std::ranges::find(offers, bulk->verb, &Offer::verb)->is_useful) {
      orders.push_back({action_at(fmt::format("/vms/{}/{}", name, verb))});
      ordered.emplace_back(rows.size(), vm);
    }
    rows.push_back(skipped_row(*vm, bulk->useless));
  }
  if (rows.empty()) return nullptr;
  std::size_t affected = 0;
  bool skipped_admission = false;
  const std::vector<ActionChecks::Result> results = checks.forecast(orders);
  for (std::size_t i = 0; i < results.size(); ++i) {
    rows.at(ordered[i].first) = forecast_row(*bulk, *ordered[i].second, results[i]);
    if (results[i].is_possible()) ++affected;
    skipped_admission = skipped_admission || results[i].details.skipped_admission;
  }
  const Action& action = *action_at("/vms/VM/" + verb).action;
  return {{"title", action.title},
          {"effect", action.effect},
          {"destroys", action.preview == Preview::power_off},
          {"needs", std::string(yaml_value(role_for(action)))},
          {"selected", count_text(rows.size(), "VM", "VMs")},
          {"affected", affected == 0 ? "" : count_text(affected, "VM", "VMs")},
          {"skipped_admission", skipped_admission},
          {"rows", rows}};
}

}  // namespace clusterd::web
