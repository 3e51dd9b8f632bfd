#include "clusterd/ctl/cluster/forecast.h"

#include <fmt/core.h>

#include <algorithm>
#include <cmath>
#include <utility>

#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"

namespace clusterd::ctl {
namespace {

// Returns a table with the given keys of each object, and a blank line. Empty without objects.
std::string format_section(const Json& objects, std::vector<std::string> header,
                           std::initializer_list<const char*> keys) {
  Table table(std::move(header));
  for (const Json& object : objects) {
    std::vector<std::string> row;
    for (const char* key : keys) row.push_back(field(object, key, "-"));
    table.add(std::move(row));
  }
  return table.empty() ? "" : table.str() + "\n";
}

std::string format_unplaced(const Json& vms) {
  Table table({"UNPLACED VM", "NODE", "REASON"});
  for (const Json& vm : vms) {
    // Only the first row of a VM shows its name.
    std::string name = field(vm, "vm") + (vm.at("guaranteed").get<bool>() ? "" : " (preemptible)");
    if (!vm.at("reason").is_null()) table.add({std::exchange(name, ""), "", field(vm, "reason")});
    for (const Json& node : vm.at("reasons")) {
      table.add({std::exchange(name, ""), field(node, "node"), field(node, "reason")});
    }
  }
  return table.empty() ? "" : table.str() + "\n";
}

std::string format_feasibility(const Json& forecast, bool colour) {
  const auto failure = [&](std::string_view label) {
    return colourize(label, Colour::red, colour);
  };
  const Json& unplaced = forecast.at("unplaced");
  const auto guaranteed = std::count_if(unplaced.begin(), unplaced.end(), [](const Json& vm) {
    return vm.at("guaranteed").get<bool>();
  });
  std::string text;
  if (const std::string cause = field(forecast, "drain_rejected"); !cause.empty()) {
    text += fmt::format("{}: {}\n", failure("The drain would be rejected"), cause);
  }
  if (const Json& limit = forecast.at("blocked_by"); !limit.is_null()) {
    text += fmt::format("{} ({}): {}\n", failure("NOT RECOVERED"), field(limit, "code"),
                        field(limit, "reason"));
    if (guaranteed == 0) return text;
  }
  if (const Json& problems = forecast.at("drain_problems"); !problems.empty()) {
    text += failure("NOT FEASIBLE") + ": the drain would fail\n";
    for (const Json& problem : problems) text += "  " + field(problem, "message") + "\n";
    if (guaranteed == 0) return text;
  }
  if (forecast.at("feasible").get<bool>()) {
    return text + colourize("Feasible", Colour::green, colour) +
           ": all guaranteed VMs can be placed\n";
  }
  return text + fmt::format("{}: {} cannot be placed\n", failure("NOT FEASIBLE"),
                            count_of(static_cast<std::uint64_t>(guaranteed), "guaranteed VM"));
}

std::string describe_benefit(RebalanceReason reason) {
  if (reason == RebalanceReason::preference) return "satisfies a placement preference";
  if (reason == RebalanceReason::backup) return "frees a backup node";
  return reason == RebalanceReason::overload ? "relieves an overloaded node" : "balances the load";
}

}  // namespace

std::string format_migrations(const Json& migrations) {
  std::string text;
  for (const Json& one : migrations) {
    text += fmt::format("{} will migrate from {} to {} ({})\n", field(one, "vm"),
                        field(one, "from"), field(one, "to"), field(one, "cause"));
  }
  return text;
}

std::string format_violations(const Json& violations) {
  constexpr std::ptrdiff_t kShown = 20;
  const std::ptrdiff_t omitted = std::max<std::ptrdiff_t>(std::ssize(violations) - kShown, 0);
  const std::string table = format_section(Json(violations.begin(), violations.end() - omitted),
                                           {"VIOLATING VM", "NODE", "RULE", "REPAIR", "REASON"},
                                           {"vm", "node", "rule", "repair", "reason"});
  return omitted == 0 ? table : fmt::format("{}Use --json to see {} more\n\n", table, omitted);
}

std::string format_forecast(const Json& forecast, bool colour) {
  std::string text = format_section(forecast.at("assumed"), {"VM", "ASSUMED NODE"}, {"vm", "node"});
  if (forecast.at("actions").empty()) text += "No VM would be started, stopped or migrated\n\n";
  text += format_section(forecast.at("actions"), {"VM", "ACTION", "FROM", "TO"},
                         {"vm", "action", "from", "to"});
  if (const Json& migrations = forecast.at("migrations"); !migrations.empty()) {
    text += format_migrations(migrations) + "\n";
  }
  text += format_violations(forecast.at("violations"));
  text += format_unplaced(forecast.at("unplaced"));
  text +=
      format_section(forecast.at("unrecovered"), {"UNRECOVERED VM", "FAILED NODE"}, {"vm", "node"});
  text += format_section(forecast.at("staying"), {"REMAINING VM", "NODE", "REASON"},
                         {"vm", "node", "reason"});
  if (const Json& nodes = forecast.at("degraded"); !nodes.empty()) {
    text += fmt::format("Memory overcommitted (degraded_memory) on: {}\n", join_names(nodes));
  }
  text += format_reserve("Reserve now", forecast.at("reserve_before"), colour);
  text += format_reserve("Reserve afterwards", forecast.at("reserve"), colour);
  return text + format_feasibility(forecast, colour);
}

std::string format_rebalance(const RebalanceReport& rebalance) {
  const auto percent = [](double spread) { return std::lround(spread / 1e6 * 100); };
  if (rebalance.blocked_by) return "Rebalancing is blocked: " + render(rebalance.blocked_by) + "\n";
  Table table({"VM", "FROM", "TO", "BENEFIT"});
  for (const RebalanceReport::Move& move : rebalance.moves) {
    table.add({move.vm, move.from, move.to, describe_benefit(move.reason)});
  }
  if (table.empty()) {
    return fmt::format("No migrations recommended (load imbalance: {}%)\n",
                       percent(rebalance.spread_before));
  }
  return fmt::format("{}\nLoad imbalance: {}% now, {}% after these migrations\n", table.str(),
                     percent(rebalance.spread_before), percent(rebalance.spread_after));
}

}  // namespace clusterd::ctl
