#include <fmt/core.h>

#include <algorithm>
#include <array>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/model/api/recovery_report.h"
#include "clusterd/notices/render.h"
#include "clusterd/web/format.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxShownFailovers = 5;
constexpr std::size_t kMaxVmRows = 12;  // per failover

// The time axis of one failover, in milliseconds from the new ring. It ends shortly after the last
// VM became active. Guests answer much later, so their bars are clipped.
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
      ticks.push_back({{"x", percent(at)}, {"text", duration_text(at)}});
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

std::string phase_text(std::optional<std::int64_t> at) {
  return at ? duration_text(*at) : "not reached";
}

Json fence_row(const Json& lost, std::int64_t installed, std::int64_t now, const Axis& axis) {
  const auto fenced = ms_of(lost, "fenced_ms");
  std::string when = fenced ? duration_text(*fenced) : "not confirmed dead";
  if (const auto found_off = ms_of(lost, "found_off_ms"); found_off && *found_off < 0) {
    when += fmt::format(" (found powered off at {})", duration_text(*found_off));
  }
  return {{"subject", text_at(lost, "node") + (fenced ? " confirmed dead" : " lost")},
          {"bars", Json::array({axis.bar("fence", installed, fenced.value_or(now))})},
          {"when", when}};
}

std::string guest_text(const Json& vm) {
  switch (enum_at<RecoveryState>(vm, "state")) {
    case RecoveryState::down:
      return "down";
    case RecoveryState::not_healthy:
      return "not healthy";
    case RecoveryState::booting:
      return "no answer yet";
    case RecoveryState::lost_again:
      return "lost again";
    case RecoveryState::stopped:
      return "out of service";
    case RecoveryState::unrecorded:
      return "health not recorded";
    case RecoveryState::unchecked:
      return "nothing checks it";
    case RecoveryState::healthy:
      break;
  }
  return "healthy " + phase_text(ms_of(vm, "healthy_ms"));
}

Json vm_row(const Json& vm, std::int64_t now, const Axis& axis) {
  const auto planned = ms_of(vm, "planned_ms");
  const auto active = ms_of(vm, "active_ms");
  const bool is_open = enum_at<RecoveryState>(vm, "state") <= RecoveryState::booting;
  const auto booted = is_open ? std::optional(now) : ms_of(vm, "healthy_ms");
  Json bars = Json::array();
  if (planned) bars.push_back(axis.bar("start", *planned, active.value_or(now)));
  if (active && booted) bars.push_back(axis.bar("boot", *active, *booted));
  std::string subject = vm.at("vm");
  if (!vm.at("to").is_null()) subject += " on " + text_at(vm, "to");
  return {{"subject", subject},
          {"bars", bars},
          {"when", (active ? duration_text(*active) + ", " : "") + guest_text(vm)}};
}

// `detection` is the longest time in milliseconds from a failure to the new ring, if it is known.
std::vector<NamedRecovery> recoveries_in(const Json& record,
                                         std::optional<std::int64_t> detection) {
  std::vector<NamedRecovery> vms;
  for (const Json& vm : record.at("vms")) {
    vms.push_back({text_at(vm, "vm"), enum_at<RecoveryState>(vm, "state")});
    if (const auto healthy = ms_of(vm, "healthy_ms")) {
      vms.back().healthy_after = Duration(*healthy + detection.value_or(0));
    }
  }
  return vms;
}

// Returns the code and the text of a failover's result.
std::pair<const char*, std::string> failover_result(const Json& record,
                                                    const std::vector<NamedRecovery>& guests,
                                                    std::optional<std::int64_t> detection) {
  if (guests.empty() && record.at("done")) return {"no_vms", "no VM was affected"};
  if (guests.empty()) return {"incomplete", "the failover is in progress"};
  const std::string vms = count_text(guests.size(), "VM", "VMs");
  const RecoveryState worst = std::ranges::min_element(guests, {}, &NamedRecovery::state)->state;
  if (worst < RecoveryState::unrecorded) {
    return {"incomplete",
            record.at("done") ? "the failover is incomplete" : "the failover is in progress"};
  }
  const bool recovered = worst == RecoveryState::healthy;
  const char* code = recovered ? "recovered" : "unchecked";
  const std::string result = vms + (recovered ? " recovered" : " running again");
  const auto last = ms_of(record.at("phases_ms"), recovered ? "healthy" : "last_active");
  if (!last) return {code, "the failover has finished"};
  if (!detection) {
    return {code,
            fmt::format("{} in {}, plus an unknown detection time", result, duration_text(*last))};
  }
  return {code, fmt::format("{} within {}, including {} for detection", result,
                            duration_text(*detection + *last), duration_text(*detection))};
}

Json phases_view(const Json& record) {
  static constexpr std::pair<const char*, const char*> kPhases[] = {
      {"ring", "Failure detected"},
      {"view_installed", "Membership agreed"},
      {"fenced", "Confirmed dead"},
      {"planned", "Placement decided"},
      {"first_active", "First VM running"},
      {"last_active", "Last VM running"},
      {"create_returned", "Starts completed"},
      {"agents", "Guest agents up"},
      {"healthy", "All guests healthy"}};
  Json phases = Json::array();
  for (const auto& [key, label] : kPhases) {
    phases.push_back({{"label", label}, {"text", phase_text(ms_of(record.at("phases_ms"), key))}});
  }
  return phases;
}

Json failover_view(const Json& record, ClusterTime now, std::optional<std::int64_t> detection) {
  const std::string ring = record.at("ring_at");
  const std::int64_t age = (now - parse_time(ring).value_or(now)).count();
  const std::int64_t installed = ms_of(record.at("phases_ms"), "view_installed").value_or(0);
  std::vector<Json> vms = record.at("vms");
  const auto active_at = [&](const Json& vm) { return ms_of(vm, "active_ms").value_or(age); };
  // The last rows are shown, so they have the VMs that have not recovered.
  const auto rank = [&](const Json& vm) {
    return std::pair(enum_at<RecoveryState>(vm, "state") < RecoveryState::unrecorded,
                     active_at(vm));
  };
  std::stable_sort(vms.begin(), vms.end(),
                   [&](const Json& a, const Json& b) { return rank(a) < rank(b); });
  std::int64_t last = installed;
  for (const Json& lost : record.at("lost")) {
    last = std::max(last, ms_of(lost, "fenced_ms").value_or(age));
  }
  for (const Json& vm : vms) last = std::max(last, active_at(vm));
  const Axis axis(last);
  Json rows = Json::array();
  std::string nodes;
  for (const Json& lost : record.at("lost")) {
    rows.push_back(fence_row(lost, installed, age, axis));
    add_to_list(nodes, text_at(lost, "node"));
  }
  const std::size_t omitted = vms.size() > kMaxVmRows ? vms.size() - kMaxVmRows : 0;
  for (std::size_t i = omitted; i < vms.size(); ++i) rows.push_back(vm_row(vms[i], age, axis));
  const std::vector<NamedRecovery> guests = recoveries_in(record, detection);
  const auto [code, result] = failover_result(record, guests, detection);
  return {{"id", record.at("id")},
          {"code", code},
          {"headline", fmt::format("{} lost: {}", nodes, result)},
          {"guests", guests.empty() ? "" : render(summarize_recoveries(guests))},
          {"day", day_of(ring)},
          {"clock", clock_of(ring)},
          {"ticks", axis.ticks()},
          {"rows", rows},
          {"omitted", omitted == 0 ? "" : count_text(omitted, "earlier VM is", "earlier VMs are")},
          {"phases", phases_view(record)}};
}

}  // namespace

Json failovers_view(const Json& failovers, const std::string& now) {
  const ClusterTime time = parse_time(now).value_or(ClusterTime{});
  const Json& records = failovers.at("failovers");
  Json views = Json::array();
  for (auto record = records.rbegin(); record != records.rend(); ++record) {
    if (views.size() == kMaxShownFailovers) break;
    const auto own = ms_of(*record, "detection_ms");
    views.push_back(failover_view(*record, time, own ? own : ms_of(failovers, "detection_ms")));
  }
  return views;
}

}  // namespace clusterd::web
