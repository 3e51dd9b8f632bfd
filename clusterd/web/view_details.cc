// The views of a what-if forecast and of the history.
#include <fmt/core.h>

#include <algorithm>
#include <optional>
#include <string_view>
#include <utility>
#include <variant>

#include "clusterd/base/rfc3339.h"
#include "clusterd/notices/render.h"
#include "clusterd/web/format.h"
#include "clusterd/web/shown_rows.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxForecastMoves = 24;    // groups of VMs with the same action and nodes
constexpr std::size_t kMaxForecastReasons = 12;  // further VMs are listed without a reason
constexpr std::size_t kMaxExcludedNodes = 12;    // for each group of VMs that fit on no node

// Returns a vm_group() for each of the first `limit` classes of items that are the `same`, with the
// variables that `describe` returns for its first item. The VMs of all further items are in a last
// group with the variables `others`.
template <class Item, class Same, class Describe>
Json forecast_groups(const std::vector<Item>& items, std::size_t limit, Same same,
                     Describe describe, const Json& others) {
  std::vector<std::pair<const Item*, std::vector<std::string>>> groups;
  std::vector<std::string> further;
  for (const Item& item : items) {
    const auto group =
        std::ranges::find_if(groups, [&](const auto& known) { return same(*known.first, item); });
    if (group != groups.end()) {
      group->second.push_back(item.vm);
    } else if (groups.size() < limit) {
      groups.emplace_back(&item, std::vector<std::string>{item.vm});
    } else {
      further.push_back(item.vm);
    }
  }
  Json views = Json::array();
  const auto add = [&](const std::vector<std::string>& names, const Json& variables) {
    views.push_back(vm_group("", names));
    views.back().update(variables);
  };
  for (const auto& group : groups) add(group.second, describe(*group.first));
  if (!further.empty()) add(further, others);
  return views;
}

std::string forecast_action_label(const ForecastReport::Action& step) {
  switch (step.action) {
    case ActionKind::start:
      return step.from.empty() ? "Start on " + step.to
                               : fmt::format("Restart on {} (from {})", step.to, step.from);
    case ActionKind::migrate:
      return fmt::format("Migrate from {} to {}", step.from, step.to);
    case ActionKind::preempt:
      return fmt::format("Stop on {} to free capacity", step.from);
    case ActionKind::stop:
      break;
  }
  return "Stop on " + step.from;
}

Json forecast_step(std::string_view action, const std::string& label, const std::string& to = "",
                   const std::optional<Notice>& reason = std::nullopt) {
  return {{"action", action}, {"label", label}, {"to", to}, {"reason", notice_view(reason)}};
}

// Each outcome has its own limit, so that many moves cannot displace a VM that stays down.
Json forecast_steps_view(const ForecastReport& forecast) {
  using Move = ForecastReport::Action;
  using Staying = ForecastReport::Staying;
  Json steps = forecast_groups(
      forecast.actions, kMaxForecastMoves,
      [](const Move& a, const Move& b) {
        return a.action == b.action && a.to == b.to && a.from == b.from;
      },
      [](const Move& move) {
        return forecast_step(name_of(move.action), forecast_action_label(move), move.to);
      },
      forecast_step("other", "Further VMs that would be started, moved or stopped"));
  const Json staying = forecast_groups(
      forecast.staying, kMaxForecastReasons,
      [](const Staying& a, const Staying& b) { return a.node == b.node && a.reason == b.reason; },
      [](const Staying& vm) {
        return forecast_step("stay", "Remain on " + vm.node, "", vm.reason);
      },
      forecast_step("stay", "Remain for other reasons"));
  steps.insert(steps.end(), staying.begin(), staying.end());
  if (forecast.unrecovered.empty()) return steps;
  std::vector<std::string> down;
  for (const ForecastReport::Place& place : forecast.unrecovered) down.push_back(place.vm);
  steps.push_back(vm_group("", down));
  steps.back().update(forecast_step("unrecovered", "Not recovered"));
  return steps;
}

bool is_unplaced_alike(const ForecastReport::Unplaced& a, const ForecastReport::Unplaced& b) {
  return a.reason == b.reason &&
         std::ranges::equal(a.reasons, b.reasons, [](const auto& one, const auto& other) {
           return one.node == other.node && one.reason == other.reason;
         });
}

Json unplaced_reasons_view(const ForecastReport::Unplaced& vm) {
  const std::size_t shown = std::min(vm.reasons.size(), kMaxExcludedNodes);
  Json nodes = Json::array();
  for (std::size_t i = 0; i < shown; ++i) {
    nodes.push_back({{"node", vm.reasons[i].node}, {"reason", notice_view(vm.reasons[i].reason)}});
  }
  return {{"reason", notice_view(vm.reason)},
          {"reasons", std::move(nodes)},
          {"omitted_nodes", omitted_text(vm.reasons.size() - shown, "node", "nodes", "what-if")}};
}

// Returns the code and the text of the forecast's worst outcome.
std::pair<const char*, std::string> forecast_headline(const ForecastReport& forecast) {
  const auto vms = [](std::size_t count) { return count_text(count, "VM", "VMs"); };
  const std::size_t unplaced = forecast.unplaced.size();
  if (forecast.drain_rejected) return {"drain_rejected", "The drain would be rejected"};
  if (forecast.blocked_by) {
    const std::size_t down = forecast.unrecovered.size() + unplaced;
    return {"blocked", down == 0 ? "The cluster would be unable to start VMs"
                                 : vms(down) + " would not be recovered"};
  }
  if (unplaced > 0) {
    return {"unplaced", vms(unplaced) + " would fit on no node" +
                            (forecast.feasible ? "; no guaranteed VM is affected" : "")};
  }
  if (!forecast.staying.empty()) {
    return {"staying", vms(forecast.staying.size()) + " would remain on a drained node"};
  }
  if (!forecast.drain_problems.empty()) return {"drain_fails", "The drain would fail"};
  if (forecast.actions.empty() && forecast.unrecovered.empty()) {
    return {"unaffected", "No VM would be affected"};
  }
  return {"placed", "Every guaranteed VM would have a node"};
}

Json forecast_report_view(const ForecastReport& forecast) {
  const auto [code, headline] = forecast_headline(forecast);
  const bool fails = !forecast.feasible || forecast.drain_rejected.has_value();
  const bool partial = !forecast.unplaced.empty() || !forecast.staying.empty() ||
                       forecast.blocked_by.has_value() || !forecast.power_loss.empty();
  Json blocked_by;
  if (const auto& limit = forecast.blocked_by) {
    blocked_by = {{"code", names_of(limit->cause).code}, {"reason", notice_view(limit->reason)}};
  }
  return {{"tone", css_class(fails     ? Tone::bad
                             : partial ? Tone::warn
                                       : Tone::ok)},
          {"code", code},
          {"headline", headline},
          {"drain_rejected", notice_view(forecast.drain_rejected)},
          {"drain_problems", first_notices_view(forecast.drain_problems, "what-if")},
          {"blocked_by", std::move(blocked_by)},
          {"power_loss", forecast.power_loss},
          {"nfs_locks", first_notices_view(forecast.nfs_locks, "what-if")},
          {"steps", forecast_steps_view(forecast)},
          {"unplaced", forecast_groups(forecast.unplaced, kMaxForecastReasons, is_unplaced_alike,
                                       unplaced_reasons_view, unplaced_reasons_view({}))},
          {"reserve_after", reserve_view(forecast.reserve)}};
}

bool is_severe(EventKind kind) {
  using enum EventKind;
  return kind == node_lost || kind == fence_failed || kind == vm_failed || kind == vm_duplicate ||
         kind == alarm || kind == vm_unhealthy || kind == vm_held || kind == backup_failed ||
         kind == restore_failed;
}

}  // namespace

Json forecast_view(const Found<ForecastReport>& forecast) {
  const auto* cause = std::get_if<Notice>(&forecast);
  if (cause == nullptr) return forecast_report_view(std::get<ForecastReport>(forecast));
  Json view = forecast_report_view({});
  view.update(
      {{"tone", css_class(Tone::warn)}, {"code", cause->code()}, {"headline", render(*cause)}});
  return view;
}

Json events_view(const std::vector<HistoryLine>& lines, std::size_t limit, bool internal) {
  Json views = Json::array();
  std::string previous_day;
  for (auto line = lines.rbegin(); line != lines.rend() && views.size() < limit; ++line) {
    const Json event = Json::parse(line->json);
    // The archive may have events of a later version.
    const auto kind = value_named<EventKind>(text_at(event, "kind"));
    if (!internal && kind == EventKind::view_installed) continue;
    const std::string day = day_of(line->at);
    views.push_back({{"sequence", line->sequence},
                     {"at", format_time(line->at)},
                     {"clock", clock_of(line->at)},
                     {"kind", event.at("kind")},
                     {"code", event.at("code")},
                     {"message", event.at("message")},
                     {"by", event.value("by", Json())},
                     {"severe", kind && is_severe(*kind)},
                     {"new_day", day == previous_day ? "" : day}});
    previous_day = day;
  }
  return views;
}

}  // namespace clusterd::web
