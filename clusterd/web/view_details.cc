// The views of a what-if forecast and of the history.
#include <fmt/core.h>

#include <algorithm>

#include "clusterd/notices/render.h"
#include "clusterd/web/api.h"
#include "clusterd/web/format.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxUnplacedReasons = 12;  // further VMs are listed without a reason

// Each group is a pair: the template variables that its VMs share, and the VMs' names.
using SharedGroups = std::vector<std::pair<Json, Json::array_t>>;

Json groups_view(SharedGroups groups) {
  Json views = Json::array();
  for (auto& [shared, names] : groups) {
    Json view = vm_group("", std::move(names));
    view.update(shared);
    views.push_back(std::move(view));
  }
  return views;
}

std::string action_label(const Json& action) {
  const std::string from = text_at(action, "from");
  const std::string to = text_at(action, "to");
  switch (enum_at<ActionKind>(action, "action")) {
    case ActionKind::start:
      return from.empty() ? "Start on " + to : fmt::format("Restart on {} (from {})", to, from);
    case ActionKind::migrate:
      return fmt::format("Migrate from {} to {}", from, to);
    case ActionKind::preempt:
      return fmt::format("Stop on {} to free capacity", from);
    case ActionKind::stop:
      break;
  }
  return "Stop on " + from;
}

// Groups only consecutive VMs, which preserves the order of the scheduler's decisions.
Json steps_view(const Json& forecast) {
  SharedGroups steps;
  const auto add = [&](const Json& vm, const Json& action, const std::string& label, const Json& to,
                       const Json& reason) {
    const Json step{{"action", action}, {"label", label}, {"to", to}, {"reason", reason}};
    if (steps.empty() || steps.back().first != step) steps.emplace_back(step, Json::array_t{});
    steps.back().second.push_back(vm.at("vm"));
  };
  for (const Json& vm : forecast.at("actions")) {
    add(vm, vm.at("action"), action_label(vm), vm.at("to"), nullptr);
  }
  for (const Json& vm : forecast.at("staying")) {
    add(vm, "stay", "Remain on " + text_at(vm, "node"), nullptr, vm.at("reason"));
  }
  for (const Json& vm : forecast.at("unrecovered")) {
    add(vm, "unrecovered", "Not recovered", nullptr, nullptr);
  }
  return groups_view(std::move(steps));
}

// Groups the VMs that fit on no node by their reasons.
Json unplaced_view(const Json& unplaced) {
  SharedGroups groups;
  Json::array_t others;
  for (const Json& vm : unplaced) {
    const Json why{{"reason", vm.at("reason")}, {"reasons", vm.at("reasons")}};
    const auto group = std::find_if(groups.begin(), groups.end(),
                                    [&](const auto& known) { return known.first == why; });
    if (group != groups.end()) {
      group->second.push_back(vm.at("vm"));
    } else if (groups.size() < kMaxUnplacedReasons) {
      groups.emplace_back(why, Json::array_t{vm.at("vm")});
    } else {
      others.push_back(vm.at("vm"));
    }
  }
  if (!others.empty()) groups.emplace_back(Json::object(), std::move(others));
  return groups_view(std::move(groups));
}

// Returns the code and the text of the forecast's worst outcome.
std::pair<const char*, std::string> forecast_headline(const Json& forecast, bool has_steps) {
  const auto vms = [](std::size_t count) { return count_text(count, "VM", "VMs"); };
  const std::size_t unplaced = forecast.at("unplaced").size();
  if (!forecast.at("drain_rejected").is_null()) {
    return {"drain_rejected", "The drain would be rejected"};
  }
  if (!forecast.at("blocked_by").is_null()) {
    const std::size_t down = forecast.at("unrecovered").size() + unplaced;
    return {"blocked", down == 0 ? "The cluster would be unable to start VMs"
                                 : vms(down) + " would not be recovered"};
  }
  if (unplaced > 0) {
    return {"unplaced", vms(unplaced) + " would fit on no node" +
                            (forecast.at("feasible") ? "; no guaranteed VM is affected" : "")};
  }
  if (const std::size_t staying = forecast.at("staying").size(); staying > 0) {
    return {"staying", vms(staying) + " would remain on a drained node"};
  }
  if (!forecast.at("drain_problems").empty()) return {"drain_fails", "The drain would fail"};
  if (has_steps) return {"placed", "Every guaranteed VM would have a node"};
  return {"unaffected", "No VM would be affected"};
}

bool is_severe(EventKind kind) {
  using enum EventKind;
  return kind == node_lost || kind == fence_failed || kind == vm_failed || kind == vm_duplicate ||
         kind == alarm || kind == vm_unhealthy || kind == vm_held || kind == backup_failed ||
         kind == restore_failed;
}

}  // namespace

Json forecast_view(const Json& forecast) {
  const Json steps = steps_view(forecast);
  const auto [code, headline] = forecast_headline(forecast, !steps.empty());
  const bool fails = !forecast.at("feasible") || !forecast.at("drain_rejected").is_null();
  const bool partial = !forecast.at("unplaced").empty() || !forecast.at("staying").empty() ||
                       !forecast.at("blocked_by").is_null() || !forecast.at("power_loss").empty();
  return {{"tone", css_class(fails     ? Tone::bad
                             : partial ? Tone::warn
                                       : Tone::ok)},
          {"code", code},
          {"headline", headline},
          {"drain_rejected", forecast.at("drain_rejected")},
          {"drain_problems", forecast.at("drain_problems")},
          {"blocked_by", forecast.at("blocked_by")},
          {"power_loss", forecast.at("power_loss")},
          {"nfs_locks", forecast.at("nfs_locks")},
          {"steps", steps},
          {"unplaced", unplaced_view(forecast.at("unplaced"))},
          {"reserve_after", reserve_view(forecast.at("reserve"))}};
}

Json what_if_view(const ControlReply& reply) {
  if (!reply.payload.empty()) return forecast_view(Json::parse(reply.payload));
  const Notice cause = rejection_of(reply);
  return {{"tone", css_class(Tone::warn)}, {"code", cause.code()}, {"headline", render(cause)}};
}

Json events_view(const Json& events, std::size_t limit, bool internal) {
  Json views = Json::array();
  std::string previous_day;
  for (auto event = events.rbegin(); event != events.rend() && views.size() < limit; ++event) {
    if (!internal && enum_at<EventKind>(*event, "kind") == EventKind::view_installed) continue;
    const std::string at = event->at("at");
    const std::string day = day_of(at);
    Json view = *event;
    view["clock"] = clock_of(at);
    view["severe"] = is_severe(enum_at<EventKind>(view, "kind"));
    view["new_day"] = day == previous_day ? "" : day;
    previous_day = day;
    views.push_back(std::move(view));
  }
  return views;
}

}  // namespace clusterd::web
