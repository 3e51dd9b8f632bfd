#include <algorithm>
#include <set>

#include "clusterd/web/view.h"
#include "clusterd/web/words.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMostReasons = 12;

std::string step_text(const Json& action) {
  const std::string kind = action.at("action");
  const auto place = [&](const char* word, const char* key) {
    return action.at(key).is_null() ? "" : word + action.at(key).get<std::string>();
  };
  if (kind == "start") return "would start" + place(" on ", "to") + place(", from ", "from") + ":";
  if (kind == "migrate") return "would move" + place(" to ", "to") + place(", from ", "from") + ":";
  if (kind == "preempt") return "would make room" + place(" on ", "from") + ":";
  return "would stop" + place(" on ", "from") + ":";
}

// VMs that find no place for the same reasons are told together.
Json unplaced_view(const Json& unplaced) {
  std::vector<std::pair<Json, Json::array_t>> groups;
  for (const Json& vm : unplaced) {
    const Json why{{"reason", vm.at("reason")}, {"reasons", vm.at("reasons")}};
    auto group = std::find_if(groups.begin(), groups.end(),
                              [&](const auto& known) { return known.first == why; });
    if (group == groups.end()) {
      // Beyond these the reasons are much the same.
      if (groups.size() < kMostReasons) groups.emplace_back(why, Json::array_t{});
      group = groups.end() - 1;
    }
    group->second.push_back(vm.at("vm"));
  }
  Json views = Json::array();
  for (auto& [why, names] : groups) {
    Json view = named_group("", std::move(names));
    view.update(why);
    views.push_back(std::move(view));
  }
  return views;
}

// Each event with the time of day, and the day where it changes.
Json event_view(const Json& event) {
  static const std::set<std::string> kGrave = {"node_lost",    "fence_failed", "vm_failed",
                                               "vm_duplicate", "alarm",        "vm_unhealthy",
                                               "vm_held"};
  Json view = event;
  view["clock"] = clock_of(event.at("at").get<std::string>());
  view["grave"] = kGrave.contains(event.at("kind"));
  return view;
}

}  // namespace

Json forecast_view(const Json& forecast) {
  std::vector<std::pair<std::string, Json::array_t>> steps;  // in the planner's order
  const auto add = [&](const std::string& text, const Json& vm) {
    if (steps.empty() || steps.back().first != text) steps.emplace_back(text, Json::array_t{});
    steps.back().second.push_back(vm);
  };
  for (const Json& action : forecast.at("actions")) add(step_text(action), action.at("vm"));
  for (const Json& vm : forecast.at("staying")) {
    add("would stay on " + vm.at("node").get<std::string>() + " (" +
            vm.at("reason").get<std::string>() + "):",
        vm.at("vm"));
  }
  for (const Json& vm : forecast.at("unrecovered")) {
    add("would stay down:", vm.at("vm"));
  }
  Json told = Json::array();
  for (auto& [text, names] : steps) {
    Json step = named_group(text, std::move(names));
    step["text"] = text;
    told.push_back(std::move(step));
  }
  const std::size_t unplaced = forecast.at("unplaced").size();
  const std::size_t staying = forecast.at("staying").size();
  const bool feasible = forecast.at("feasible");
  std::string headline =
      steps.empty() && unplaced == 0 ? "Nothing would have to move" : "Every VM would find a place";
  if (staying > 0) headline = count_text(staying, "VM", "VMs") + " would not leave a drained host";
  if (unplaced > 0) {
    headline = count_text(unplaced, "VM", "VMs") + " would find no place";
    if (feasible) headline += ", none that is guaranteed one";
  }
  const Json& blocked_by = forecast.at("blocked_by");
  if (!blocked_by.is_null()) {
    const std::size_t down = forecast.at("unrecovered").size() + unplaced;
    headline = down == 0 ? "The cluster could not start any VM"
                         : count_text(down, "VM", "VMs") + " would not be recovered";
  }
  const Json& refused = forecast.at("drain_refused");
  if (!refused.is_null()) headline = "The drain would be refused";
  const Json after = reserve_view(forecast.at("reserve"));
  const bool partial = unplaced + staying > 0 || !blocked_by.is_null();
  return {{"tone", name_of(!feasible || !refused.is_null() ? Tone::bad
                           : partial                       ? Tone::warn
                                                           : Tone::ok)},
          {"headline", headline},
          {"refused", refused},
          {"blocked_by", blocked_by},
          {"steps", told},
          {"unplaced", unplaced_view(forecast.at("unplaced"))},
          {"after",
           after.is_null() ? Json(nullptr) : Json("Then: " + after.at("text").get<std::string>())}};
}

Json events_view(const Json& events, std::size_t most) {
  Json views = Json::array();
  std::string day;
  const Json& all = events.at("events");
  for (auto event = all.rbegin(); event != all.rend() && views.size() < most; ++event) {
    Json view = event_view(*event);
    const std::string its_day = day_of(event->at("at").get<std::string>());
    view["new_day"] = its_day == day ? "" : its_day;
    day = its_day;
    views.push_back(std::move(view));
  }
  return views;
}

Json vm_view(const Json& explained) {
  Json view = explained.at("vm");
  const std::string health = view.at("health");
  const std::string state = view.at("state");
  view["known"] = true;
  view["tone"] = name_of(tone_of_vm(state, health));
  view["word"] = state + (health == "none" || health == state ? "" : ", " + health);
  const Json& downtime = view.at("downtime_ms");
  view["downtime"] = downtime.is_null() ? Json(nullptr) : Json(seconds_text(downtime.at("total")));
  view["memory_text"] = size_text(view.at("memory"));
  view["why"] = explained.at("why");
  view["nodes"] = explained.at("nodes");
  view["history"] = events_view({{"events", explained.at("history")}}, 20);
  view["has_history"] = !explained.at("history").empty();
  return view;
}

}  // namespace clusterd::web
