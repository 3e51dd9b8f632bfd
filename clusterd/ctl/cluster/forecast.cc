#include "clusterd/ctl/cluster/forecast.h"

#include <fmt/core.h>

#include <algorithm>
#include <cmath>
#include <span>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/notices/protection.h"

namespace clusterd::ctl {
namespace {

// Returns the table and a blank line, or nothing if it has no rows.
std::string format_section(const Table& table) {
  return table.empty() ? "" : table.str() + "\n";
}

std::string format_places(const std::vector<ForecastReport::Place>& places, Table table) {
  for (const auto& [vm, node] : places) table.add({vm, node});
  return format_section(table);
}

std::string format_unplaced(const std::vector<ForecastReport::Unplaced>& vms) {
  Table table({"UNPLACED VM", "NODE", "REASON"});
  for (const ForecastReport::Unplaced& vm : vms) {
    // Only the first row of a VM shows its name.
    std::string name = vm.vm + (vm.guaranteed ? "" : " (preemptible)");
    if (vm.reason) table.add({std::exchange(name, ""), "", render(vm.reason)});
    for (const auto& [node, reason] : vm.reasons) {
      table.add({std::exchange(name, ""), node, render(reason)});
    }
  }
  return format_section(table);
}

std::string format_feasibility(const ForecastReport& forecast, bool colour) {
  const auto failure = [&](std::string_view label) {
    return colourize(label, Colour::red, colour);
  };
  const auto guaranteed =
      std::ranges::count(forecast.unplaced, true, &ForecastReport::Unplaced::guaranteed);
  std::string text;
  for (const Notice& warning : forecast.drain_warnings) {
    text += fmt::format("{}: {}\n", colourize("Warning", Colour::yellow, colour), render(warning));
  }
  if (const auto& cause = forecast.drain_rejected) {
    text += fmt::format("{}: {}\n", failure("The drain would be rejected"), render(cause));
  }
  if (const auto& limit = forecast.blocked_by) {
    text += fmt::format("{} ({}): {}\n", failure("NOT RECOVERED"), names_of(limit->cause).code,
                        render(limit->reason));
    if (guaranteed == 0) return text;
  }
  if (!forecast.drain_problems.empty()) {
    text += failure("NOT FEASIBLE") + ": the drain would fail\n";
    for (const Notice& problem : forecast.drain_problems) text += "  " + render(problem) + "\n";
    if (guaranteed == 0) return text;
  }
  if (forecast.feasible && !forecast.power_loss.empty()) {
    return text + colourize("Feasible after a crash", Colour::yellow, colour) + ", but " +
           render(notice::power_loss_needs_operator(forecast.power_loss)) + "\n";
  }
  if (forecast.feasible) {
    return text + colourize("Feasible", Colour::green, colour) +
           ": all guaranteed VMs can be placed\n";
  }
  return text + fmt::format("{}: {} cannot be placed\n", failure("NOT FEASIBLE"),
                            count_of(static_cast<std::uint64_t>(guaranteed), "guaranteed VM"));
}

std::string describe_benefit(RebalanceReason reason) {
  if (reason == RebalanceReason::preference) return "satisfies a placement preference";
  if (reason == RebalanceReason::backup) return "frees a spare node";
  return reason == RebalanceReason::overload ? "relieves an overloaded node" : "balances the load";
}

}  // namespace

std::string format_migrations(const std::vector<MigrationReport>& migrations) {
  std::string text;
  for (const MigrationReport& one : migrations) {
    text += fmt::format("{} will migrate from {} to {} ({})\n", one.vm, one.from, one.to,
                        text_of(one.cause));
  }
  return text;
}

std::string format_violations(const std::vector<ViolationReport>& violations) {
  const std::size_t shown = std::min<std::size_t>(violations.size(), 20);
  Table table({"VIOLATING VM", "NODE", "RULE", "REPAIR", "REASON"});
  for (const ViolationReport& one : std::span(violations).first(shown)) {
    table.add({one.vm, one.node, text_of(one.rule), text_of(one.repair), render(one.reason)});
  }
  if (shown == violations.size()) return format_section(table);
  return fmt::format("{}\nUse --json to see {} more\n\n", table.str(), violations.size() - shown);
}

std::string format_forecast(const ForecastReport& forecast, const Options& options) {
  const bool colour = options.terminal;
  std::string text = format_places(forecast.assumed, Table({"VM", "ASSUMED NODE"}));
  Table actions({"VM", "ACTION", "FROM", "TO"});
  for (const ForecastReport::Action& one : forecast.actions) {
    actions.add({one.vm, text_of(one.action), or_dash(one.from), or_dash(one.to)});
  }
  text +=
      actions.empty() ? "No VM would be started, stopped or migrated\n\n" : actions.str() + "\n";
  if (!forecast.migrations.empty()) text += format_migrations(forecast.migrations) + "\n";
  text += format_violations(forecast.violations) + format_unplaced(forecast.unplaced);
  text += format_places(forecast.unrecovered, Table({"UNRECOVERED VM", "FAILED NODE"}));
  Table staying({"REMAINING VM", "NODE", "REASON"});
  for (const ForecastReport::Staying& one : forecast.staying) {
    staying.add({one.vm, one.node, or_dash(render(one.reason))});
  }
  text += format_section(staying);
  for (const Notice& locks : forecast.nfs_locks) text += render(locks) + "\n";
  if (!forecast.degraded.empty()) {
    text += "Memory overcommitted (degraded_memory) on: " + joined(forecast.degraded) + "\n";
  }
  text += format_reserve("Reserve now", forecast.reserve_before, colour, options.verbose);
  text += format_reserve("Reserve afterwards", forecast.reserve, colour, options.verbose);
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
