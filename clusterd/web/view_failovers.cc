#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <optional>
#include <string_view>
#include <tuple>
#include <utility>

#include "clusterd/model/api/recovery_report.h"
#include "clusterd/notices/render.h"
#include "clusterd/web/format.h"
#include "clusterd/web/shown_rows.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxTimelineRows = 12;  // of nodes, and of VMs, in one failover
// A failover that has recorded no step for this long is waiting for capacity or for an operator.
constexpr Duration kTimelineStall = std::chrono::minutes(2);

// The time axis of one failover, from the new ring to shortly after `last`. Longer bars, such as
// those of booting guests, are clipped.
class Axis {
 public:
  explicit Axis(Duration last) : end_(std::max<std::int64_t>(100, last.count() * 5 / 4)) {}

  [[nodiscard]] Json bar(const char* kind, Duration from, Duration to) const {
    const double begin = percent(from.count());
    return {{"kind", kind}, {"x", begin}, {"width", std::max(0.4, percent(to.count()) - begin)}};
  }

  [[nodiscard]] Json ticks() const {
    static constexpr std::array<std::int64_t, 13> kSteps = {
        50, 100, 200, 500, 1000, 2000, 5000, 10'000, 30'000, 60'000, 300'000, 900'000, 3'600'000};
    const auto fits = [&](std::int64_t ms) { return end_ / ms < 6; };
    std::int64_t step = *std::find_if(kSteps.begin(), kSteps.end() - 1, fits);
    while (!fits(step)) step *= 2;
    Json ticks = Json::array();
    for (std::int64_t at = 0; at <= end_; at += step) {
      ticks.push_back({{"x", percent(at)}, {"text", format_duration(Duration(at))}});
    }
    return ticks;
  }

 private:
  [[nodiscard]] double percent(std::int64_t ms) const {
    const double share = 1000.0 * static_cast<double>(ms) / static_cast<double>(end_);
    return static_cast<double>(static_cast<int>(std::clamp(share, 0.0, 1000.0))) / 10;
  }
  std::int64_t end_;
};

std::optional<Duration> failover_phase(const FailoverReport& record, std::string_view name) {
  for (const FailoverPhase& phase : record.phases) {
    if (phase.name == name) return phase.at;
  }
  return std::nullopt;
}

std::string phase_text(std::optional<Duration> at) {
  return at ? format_duration(*at) : "not reached";
}

// Returns the time of the latest fence, placement or start.
Duration last_failover_step(const FailoverReport& record) {
  Duration last = failover_phase(record, "view_installed").value_or(Duration(0));
  for (const FailoverReport::Node& lost : record.lost) {
    last = std::max(last, lost.fenced.value_or(last));
  }
  for (const FailoverReport::Vm& vm : record.vms) {
    last = std::max({last, vm.planned.value_or(last), vm.active.value_or(last)});
  }
  return last;
}

// Returns whether a fence or a start has not ended. A VM without a node has no start.
bool has_open_failover_step(const FailoverReport& record) {
  return std::ranges::any_of(record.lost, [](const auto& lost) { return !lost.fenced; }) ||
         std::ranges::any_of(record.vms, [](const auto& vm) {
           return vm.state == RecoveryState::down && vm.planned;
         });
}

Json fence_row(const FailoverReport::Node& lost, Duration installed, Duration now,
               const Axis& axis) {
  std::string when = lost.fenced ? format_duration(*lost.fenced) : "not confirmed dead";
  if (lost.found_off && *lost.found_off < Duration(0)) {
    when += fmt::format(" (found powered off at {})", format_duration(*lost.found_off));
  }
  return {{"subject", lost.node + (lost.fenced ? " confirmed dead" : " lost")},
          {"state", lost.fenced ? "dead" : "lost"},
          {"bars", Json::array({axis.bar("fence", installed, lost.fenced.value_or(now))})},
          {"when", when}};
}

std::string guest_text(const FailoverReport::Vm& vm) {
  switch (vm.state) {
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
  return "healthy " + phase_text(vm.healthy);
}

Json recovery_row(const FailoverReport::Vm& vm, Duration now, const Axis& axis) {
  const bool is_open = vm.state <= RecoveryState::booting;
  const std::optional<Duration> booted = is_open ? std::optional(now) : vm.healthy;
  Json bars = Json::array();
  if (vm.planned) {
    bars.push_back(axis.bar("start", *vm.planned, vm.active.value_or(is_open ? now : *vm.planned)));
  }
  if (vm.active && booted) bars.push_back(axis.bar("boot", *vm.active, *booted));
  return {{"subject", vm.to.empty() ? vm.vm : vm.vm + " on " + vm.to},
          {"state", yaml_value(vm.state)},
          {"bars", std::move(bars)},
          {"when", (vm.active ? format_duration(*vm.active) + ", " : "") + guest_text(vm)}};
}

// Returns the VMs that have not recovered, followed by the slowest others in the order of their
// starts.
std::vector<const FailoverReport::Vm*> shown_recoveries(const FailoverReport& record) {
  const auto severity = [](const FailoverReport::Vm& vm) {
    return std::min(vm.state, RecoveryState::unrecorded);
  };
  auto shown = lowest_ranked(record.vms, kMaxTimelineRows, [&](const FailoverReport::Vm& vm) {
    return std::pair(severity(vm), -vm.active.value_or(Duration(0)).count());
  });
  std::ranges::sort(shown, {}, [&](const FailoverReport::Vm* vm) {
    return std::tuple(severity(*vm), vm->active.value_or(Duration(0)).count(), vm);
  });
  return shown;
}

// `detection` is the longest time from a failure to the new ring, if it is known.
std::vector<NamedRecovery> recoveries_in(const FailoverReport& record,
                                         std::optional<Duration> detection) {
  std::vector<NamedRecovery> vms;
  vms.reserve(record.vms.size());
  for (const FailoverReport::Vm& vm : record.vms) {
    vms.push_back({vm.vm, vm.state});
    if (vm.healthy) vms.back().healthy_after = *vm.healthy + detection.value_or(Duration(0));
  }
  return vms;
}

// Returns the code and the text of a failover's result.
std::pair<const char*, std::string> failover_result(const FailoverReport& record, bool stalled,
                                                    std::optional<Duration> detection) {
  if (record.vms.empty() && record.done) return {"no_vms", "no VM was affected"};
  RecoveryState worst = record.vms.empty() ? RecoveryState::down : RecoveryState::healthy;
  bool boots = false;
  for (const FailoverReport::Vm& vm : record.vms) {
    worst = std::min(worst, vm.state);
    boots = boots || vm.state == RecoveryState::booting;
  }
  if (worst < RecoveryState::unrecorded) {
    const bool proceeds = !record.done && (boots || !stalled);
    return {"incomplete", proceeds ? "the failover is in progress" : "the failover is incomplete"};
  }
  const bool recovered = worst == RecoveryState::healthy;
  const char* code = recovered ? "recovered" : "unchecked";
  const std::string result =
      count_text(record.vms.size(), "VM", "VMs") + (recovered ? " recovered" : " running again");
  const auto last = failover_phase(record, recovered ? "healthy" : "last_active");
  if (!last) return {code, "the failover has finished"};
  if (!detection) {
    return {code, fmt::format("{} in {}, plus an unknown detection time", result,
                              format_duration(*last))};
  }
  return {code, fmt::format("{} within {}, including {} for detection", result,
                            format_duration(*detection + *last), format_duration(*detection))};
}

Json phases_view(const FailoverReport& record) {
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
    phases.push_back({{"label", label}, {"text", phase_text(failover_phase(record, key))}});
  }
  return phases;
}

Json failover_view(const FailoverReport& record, ClusterTime now,
                   std::optional<Duration> detection) {
  const Duration last = last_failover_step(record);
  const Duration age = std::max(now - record.ring, last);
  const bool stalled = age - last > kTimelineStall;
  // An axis that followed a stalled step would grow for ever, and shrink all other bars to nothing.
  const Axis axis(!stalled && has_open_failover_step(record) ? age : last);
  const Duration installed = failover_phase(record, "view_installed").value_or(Duration(0));
  Json rows = Json::array();
  for (const FailoverReport::Node* lost : lowest_ranked(
           record.lost, kMaxTimelineRows, [](const auto& one) { return one.fenced.has_value(); })) {
    rows.push_back(fence_row(*lost, installed, age, axis));
  }
  for (const FailoverReport::Vm* vm : shown_recoveries(record)) {
    rows.push_back(recovery_row(*vm, age, axis));
  }
  const std::size_t omitted = record.lost.size() + record.vms.size() - rows.size();
  std::vector<std::string> nodes;
  for (const FailoverReport::Node& lost : record.lost) nodes.push_back(lost.node);
  const auto [code, result] = failover_result(record, stalled, detection);
  const std::string guests =
      record.vms.empty() ? "" : render(summarize_recoveries(recoveries_in(record, detection)));
  return {
      {"id", record.id},
      {"code", code},
      {"headline", fmt::format("{} lost: {}", prose_list(nodes), result)},
      {"guests", guests},
      {"day", day_of(record.ring)},
      {"clock", clock_of(record.ring)},
      {"ticks", axis.ticks()},
      {"rows", std::move(rows)},
      {"omitted", omitted_text(omitted, "row", "rows", fmt::format("failover show {}", record.id))},
      {"phases", phases_view(record)}};
}

}  // namespace

Json failovers_view(const FailoverList& list, ClusterTime now, std::size_t limit) {
  Json views = Json::array();
  const auto& records = list.failovers;
  for (auto record = records.rbegin(); record != records.rend() && views.size() < limit; ++record) {
    std::optional<Duration> detection = record->detection;
    if (!detection && list.detection != Duration(0)) detection = list.detection;
    views.push_back(failover_view(*record, now, detection));
  }
  return views;
}

}  // namespace clusterd::web
