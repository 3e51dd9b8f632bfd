#include "clusterd/ctl/cluster/failover_costs.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <cstdlib>

#include "clusterd/base/units.h"
#include "clusterd/ctl/core/format.h"

namespace clusterd::ctl {
namespace {

struct PhaseLabel {
  const char* end;  // the name of a FailoverPhase
  const char* name;
  const char* depends_on;
};
constexpr std::array<PhaseLabel, 7> kPhaseLabels{{
    {"view_installed", "membership change", "the load on the hosts"},
    {"fenced", "fencing", "the fence device, which `clusterctl fence-test` measures"},
    {"planned", "placement", "the number of VMs and placement rules"},
    {"first_active", "start of the first VM", "libvirt and the storage of the target node"},
    {"last_active", "start of the other VMs", "`parallel_starts_per_node` and the storage"},
    {"agents", "guest boot", "the guest operating systems"},
    {"healthy", "start of the applications", "the guests and the intervals of their checks"},
}};

// Corosync's token and consensus timeouts, with the shortest token (1 s) that busy hosts tolerate.
constexpr Duration kMinDetection{2200};
// The time from a power loss until the power pre-check confirms it (R18): half a second until the
// links are down, then two power queries one second apart.
constexpr Duration kPrecheckDuration{2000};
// An alternative that saves less than this is not shown.
constexpr Duration kMinSaving{100};

// A phase that ended together with an earlier one, or before it, has a duration of zero.
std::vector<FailoverCosts::Phase> phase_durations(const FailoverReport& record,
                                                  Duration detection) {
  std::vector<FailoverCosts::Phase> phases;
  if (detection > Duration(0)) {
    const char* cause =
        record.detection ? "the probes and the fence device" : "`token` in corosync.conf";
    phases.push_back({"failure detection (at most)", cause, detection});
  }
  Duration previous{0};
  for (const PhaseLabel& label : kPhaseLabels) {
    const auto end = phase_time(record, label.end);
    if (!end) continue;
    phases.push_back({label.name, label.depends_on, std::max(*end - previous, Duration(0))});
    previous = std::max(previous, *end);
  }
  return phases;
}

// Returns the longest sum of `power_wait` and `delay` of a device in the node's first fencing
// level.
Duration configured_fence_delay(const Json& config, const std::string& node) {
  const Json& nodes = config.at("nodes");
  Duration longest{0};
  if (!nodes.contains(node) || nodes.at(node).at("fencing").empty()) return longest;
  for (const Json& device : nodes.at(node).at("fencing").at(0)) {
    const Json& options = config.at("fence_devices").at(device.get<std::string>()).at("options");
    Duration delay{0};
    for (const char* key : {"power_wait", "delay"}) {
      const std::string seconds = options.value(key, "0");
      delay += std::chrono::seconds(std::max(std::strtol(seconds.c_str(), nullptr, 10), 0L));
    }
    longest = std::max(longest, delay);
  }
  return longest;
}

// Returns when fencing would have ended, counted from the new ring, if each lost node had been
// confirmed dead earlier by saving(node, actual time). Fencing cannot end before the view changes.
template <class Saving>
Duration estimate_fencing_end(const FailoverReport& record, Saving saving) {
  Duration end = phase_time(record, "view_installed").value_or(Duration(0));
  for (const FailoverReport::Node& lost : record.lost) {
    const Duration actual = lost.fenced.value_or(Duration(0));
    end = std::max(end, std::min(actual, actual - saving(lost, actual)));
  }
  return end;
}

// Returns when the last VM would have been active, counted from the new ring, if all VMs had been
// started together with the first one.
Duration estimate_parallel_start(const FailoverReport& record, Duration last_active) {
  Duration first_planned = last_active;
  Duration longest_start{0};
  for (const FailoverReport::Vm& vm : record.vms) {
    if (!vm.planned || !vm.active) return last_active;
    first_planned = std::min(first_planned, *vm.planned);
    longest_start = std::max(longest_start, *vm.active - *vm.planned);
  }
  return first_planned + longest_start;
}

std::vector<FailoverCosts::Alternative> estimate_alternatives(const FailoverReport& record,
                                                              Duration detection,
                                                              const Json& config) {
  const auto active = phase_time(record, "last_active");
  const auto fenced = phase_time(record, "fenced");
  if (detection == Duration(0) || !active || !fenced) return {};
  std::vector<FailoverCosts::Alternative> alternatives;
  const auto add = [&](const char* change, Duration saving) {
    if (saving >= kMinSaving) alternatives.push_back({change, *active + detection - saving});
  };
  const auto with_precheck = [&](const FailoverReport::Node& lost, Duration actual) {
    // An isolated node still had power, so the pre-check could not have found it off.
    if (lost.cut_off) return Duration(0);
    return actual - std::max(kPrecheckDuration - detection, Duration(0));
  };
  const auto without_delay = [&](const FailoverReport::Node& lost, Duration) {
    return configured_fence_delay(config, lost.node);
  };
  if (!record.detection) {
    add("an effective Corosync `token` of 1 s, the shortest safe value", detection - kMinDetection);
    add("power loss confirmed before the ring changed (requires a host that cannot suspend)",
        *fenced - estimate_fencing_end(record, with_precheck));
  }
  add("fence devices without `power_wait` and `delay`",
      *fenced - estimate_fencing_end(record, without_delay));
  add("all VMs started in parallel (`parallel_starts_per_node`, `start_after`)",
      *active - estimate_parallel_start(record, *active));
  return alternatives;
}

}  // namespace

std::optional<Duration> phase_time(const FailoverReport& record, std::string_view name) {
  const auto found = std::ranges::find(record.phases, name, &FailoverPhase::name);
  return record.phases.at(static_cast<std::size_t>(found - record.phases.begin())).at;
}

FailoverCosts analyze_failover(const FailoverReport& record, Duration detection,
                               const Json& config) {
  FailoverCosts costs;
  if (const auto active = phase_time(record, "last_active")) {
    costs.downtime = *active + detection;
  }
  costs.phases = phase_durations(record, detection);
  costs.alternatives = estimate_alternatives(record, detection, config);
  return costs;
}

Table phase_table(const FailoverCosts& costs) {
  Table table({"PHASE", "DURATION"});
  for (const auto& phase : costs.phases) table.add({phase.name, format_duration(phase.duration)});
  return table;
}

Table alternative_table(const FailoverCosts& costs) {
  Table table({"ALTERNATIVE", "ESTIMATED DOWNTIME"});
  for (const auto& alternative : costs.alternatives) {
    table.add({alternative.change, format_duration(alternative.downtime)});
  }
  return table;
}

std::string format_lost_node(const FailoverReport::Node& lost, bool done) {
  const std::string& node = lost.node;
  std::string text;
  if (const auto fenced = lost.fenced) {
    text = fmt::format("{} was confirmed dead {} after its loss was detected: {}\n", node,
                       format_duration(*fenced), render(lost.confirmation));
  } else if (done) {
    text = node + " was not confirmed dead: it rejoined, or its VMs no longer needed recovery\n";
  } else {
    text = node + " is not confirmed dead yet\n";
  }
  if (const auto off = lost.found_off) {
    text += fmt::format("{} was found powered off {} {} Corosync detected its loss\n", node,
                        format_duration(std::chrono::abs(*off)),
                        *off < Duration(0) ? "before" : "after");
  }
  if (lost.cut_off) {
    text += fmt::format("{} was isolated but still running: {}\n", node, render(lost.cut_off));
  }
  return text;
}

}  // namespace clusterd::ctl
