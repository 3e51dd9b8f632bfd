#include <algorithm>
#include <array>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/web/view.h"
#include "clusterd/web/words.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMostFailovers = 5;
constexpr std::size_t kMostRows = 12;  // VMs of one failover

// "0", "0.5 s", "2 s"
std::string tick_text(std::int64_t ms) {
  std::string text = std::to_string(ms / 1000);
  if (ms % 1000 != 0) text += "." + std::to_string(1000 + ms % 1000).substr(1);
  while (ms % 1000 != 0 && text.back() == '0') text.pop_back();
  return ms == 0 ? text : text + " s";
}

// The time axis of one failover: from the new ring to a little after the last VM ran. Guest agents
// answer much later, and are told in numbers.
class Axis {
 public:
  explicit Axis(std::int64_t last) : end_(std::max<std::int64_t>(100, last * 5 / 4)) {}

  [[nodiscard]] Json bar(const char* kind, std::int64_t from, std::int64_t to) const {
    const double begin = percent(from);
    return {{"kind", kind}, {"x", begin}, {"width", std::max(0.4, percent(to) - begin)}};
  }

  [[nodiscard]] Json ticks() const {
    static constexpr std::array<std::int64_t, 11> kSteps = {
        50, 100, 200, 500, 1000, 2000, 5000, 10'000, 30'000, 60'000, 300'000};
    const auto* step = std::find_if(kSteps.begin(), kSteps.end() - 1,
                                    [&](std::int64_t ms) { return end_ / ms < 6; });
    Json ticks = Json::array();
    for (std::int64_t at = 0; at <= end_ && ticks.size() < 20; at += *step) {
      ticks.push_back({{"x", percent(at)}, {"text", tick_text(at)}});
    }
    return ticks;
  }

 private:
  [[nodiscard]] double percent(std::int64_t ms) const {
    const double share = 1000.0 * static_cast<double>(ms) / static_cast<double>(end_);
    return std::clamp(static_cast<double>(static_cast<int>(share)) / 10, 0.0, 100.0);
  }
  std::int64_t end_;
};

std::optional<std::int64_t> ms_of(const Json& json, const char* key) {
  const Json& value = json.at(key);
  return value.is_null() ? std::nullopt : std::optional(value.get<std::int64_t>());
}

std::string when_text(std::optional<std::int64_t> at) {
  return at ? seconds_text(*at) : "not yet";
}

Json death_row(const Json& lost, std::int64_t activated, std::int64_t now, const Axis& axis) {
  const auto fenced = ms_of(lost, "fenced_ms");
  const auto found_off = ms_of(lost, "found_off_ms");
  const bool early = found_off && *found_off < 0;
  return {{"who", lost.at("node").get<std::string>() + " proven dead"},
          {"bars", Json::array({axis.bar("death", activated, fenced.value_or(now))})},
          {"when", when_text(fenced) +
                       (early ? ", found off " + seconds_text(-*found_off) + " before" : "")}};
}

Json vm_row(const Json& vm, std::int64_t now, const Axis& axis) {
  const auto planned = ms_of(vm, "planned_ms");
  const auto active = ms_of(vm, "active_ms");
  const auto agent = ms_of(vm, "agent_ms");
  Json bars = Json::array();
  if (planned) bars.push_back(axis.bar("start", *planned, active.value_or(now)));
  if (active) bars.push_back(axis.bar("boot", *active, agent.value_or(now)));
  std::string who = vm.at("vm");
  if (!vm.at("to").is_null()) who += " on " + vm.at("to").get<std::string>();
  return {{"who", who},
          {"bars", bars},
          {"when", when_text(active) + (agent ? ", agent " + seconds_text(*agent) : "")}};
}

// `detection`: the longest time in milliseconds from a failure to the new ring, if it is known.
std::string headline_of(const Json& record, std::size_t running,
                        std::optional<std::int64_t> detection) {
  std::string text;
  for (const Json& lost : record.at("lost")) {
    add_to_list(text, lost.at("node").get<std::string>());
  }
  text += " lost";
  const std::size_t vms = record.at("vms").size();
  if (vms == 0) return text + (record.at("done") ? ", no VM ran there" : ", not over yet");
  const auto last = ms_of(record.at("phases_ms"), "last_active");
  if (running < vms || !last) {
    return text + ", " + std::to_string(running) + " of " + count_text(vms, "VM", "VMs") +
           " recovered";
  }
  text += ", " + count_text(vms, "VM runs", "VMs run") + " again after ";
  if (!detection) return text + seconds_text(*last) + " plus an unknown detection time";
  return text + "at most " + seconds_text(*detection + *last) + ", including " +
         seconds_text(*detection) + " for detection";
}

Json phases_view(const Json& record) {
  static constexpr std::array<const char*, 8> kPhases = {
      "ring",         "activated",   "fenced",          "planned",
      "first_active", "last_active", "create_returned", "agents"};
  Json phases = Json::array();
  for (const char* name : kPhases) {
    phases.push_back({{"name", name}, {"text", when_text(ms_of(record.at("phases_ms"), name))}});
  }
  return phases;
}

Json failover_view(const Json& record, ClusterTime now, std::optional<std::int64_t> detection) {
  const std::string ring = record.at("ring_at");
  const std::int64_t age = (now - parse_time(ring).value_or(now)).count();
  const std::int64_t activated = ms_of(record.at("phases_ms"), "activated").value_or(0);
  std::vector<Json> vms = record.at("vms");
  const auto active_at = [&](const Json& vm) { return ms_of(vm, "active_ms").value_or(age); };
  std::stable_sort(vms.begin(), vms.end(),
                   [&](const Json& a, const Json& b) { return active_at(a) < active_at(b); });
  std::int64_t last = activated;
  std::size_t running = 0;
  for (const Json& lost : record.at("lost")) {
    last = std::max(last, ms_of(lost, "fenced_ms").value_or(age));
  }
  for (const Json& vm : vms) {
    running += vm.at("active_ms").is_null() ? 0U : 1U;
    last = std::max(last, active_at(vm));
  }
  const Axis axis(last);
  Json rows = Json::array();
  for (const Json& lost : record.at("lost")) {
    rows.push_back(death_row(lost, activated, age, axis));
  }
  const std::size_t left_out = vms.size() > kMostRows ? vms.size() - kMostRows : 0;
  for (std::size_t i = left_out; i < vms.size(); ++i) rows.push_back(vm_row(vms[i], age, axis));
  return {{"id", record.at("id")},
          {"headline", headline_of(record, running, detection)},
          {"day", day_of(ring)},
          {"clock", clock_of(ring)},
          {"ticks", axis.ticks()},
          {"rows", rows},
          {"more", left_out == 0 ? Json(nullptr)
                                 : Json("These are the last; " + std::to_string(left_out) +
                                        " more ran before them.")},
          {"phases", phases_view(record)}};
}

}  // namespace

Json failovers_view(const Json& failovers, const std::string& now) {
  const ClusterTime time = parse_time(now).value_or(ClusterTime{});
  const Json& records = failovers.at("failovers");
  Json views = Json::array();
  for (auto record = records.rbegin(); record != records.rend(); ++record) {
    if (views.size() == kMostFailovers) break;
    views.push_back(failover_view(*record, time, ms_of(failovers, "detection_ms")));
  }
  return views;
}

}  // namespace clusterd::web
