#include "clusterd/ctl/status/health_check.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <set>
#include <thread>

#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/status/alarm_text.h"
#include "clusterd/model/api/names.h"
#include "clusterd/model/api/vm_filter.h"
#include "clusterd/notices/alarms.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/replica.h"
#include "clusterd/notices/scripting.h"
#include "clusterd/notices/status.h"

namespace clusterd::ctl {
namespace {

constexpr std::array<std::string_view, 4> kPluginStatusNames{"OK", "WARNING", "CRITICAL",
                                                             "UNKNOWN"};
constexpr std::size_t kMaxPluginLines = 20;  // monitoring systems cut off long output

struct HealthProblem {
  PluginStatus status;
  Json cause;  // a notice
  // The lines of text that follow its message. nullopt: an earlier problem explains this one.
  std::optional<std::vector<std::string>> details = std::vector<std::string>{};
};

struct HealthResult {
  std::vector<HealthProblem> problems;
  Json counts = Json::object();
  std::set<std::string> failed_nodes{};  // those whose state an alarm reports
  std::set<std::string> failed_vms{};
  std::string unprotected{};  // what an OK must not hide, with a leading comma

  void warn(const Notice& cause) {
    problems.push_back({PluginStatus::warning, notice_json(cause)});
  }

  [[nodiscard]] PluginStatus status() const {
    PluginStatus worst = PluginStatus::ok;
    for (const HealthProblem& problem : problems) worst = std::max(worst, problem.status);
    return worst;
  }
};

// The state that an alarm reports must not come back as a warning of its own.
void note_reported_state(const Notice& alarm, HealthResult& result) {
  static const std::set<std::string> kAboutNodeState{"NodeLost", "FencingStalled", "DaemonDown"};
  static const std::set<std::string> kAboutVmState{"VmStuck", "VmShutDown", "VmUnhealthy",
                                                   "VmAgentSilent", "VmHealthUnknown"};
  auto labels = alarm_labels(alarm);
  if (kAboutNodeState.contains(labels["runbook"])) result.failed_nodes.insert(labels["node"]);
  if (kAboutVmState.contains(labels["runbook"])) result.failed_vms.insert(labels["vm"]);
}

void add_alarm_health(const std::vector<Notice>& alarms, HealthResult& result) {
  std::size_t number = 0;
  for (const AlarmGroup& group : group_alarms(alarms)) {
    for (const Notice& alarm : group.alarms) {
      const bool critical = alarm_type(alarm).severity == AlarmSeverity::critical;
      HealthProblem problem{critical ? PluginStatus::critical : PluginStatus::warning,
                            Json::parse(alarm_json(alarm)), std::nullopt};
      problem.cause["group"] = number;
      if (&alarm == &group.alarms.front()) {
        const std::vector<std::string> lines = describe_problem(group);
        problem.details.emplace(lines.begin() + 1, lines.end());
      }
      result.problems.push_back(std::move(problem));
      note_reported_state(alarm, result);
    }
    result.failed_vms.insert(group.down.begin(), group.down.end());
    ++number;
  }
}

void add_acknowledged_health(const StatusReport& status, HealthResult& result) {
  std::size_t count = 0;
  for (const AcknowledgedProblem& problem : status.acknowledged) {
    for (const Notice& alarm : problem.alarms) {
      note_reported_state(alarm, result);
      ++count;
    }
  }
  if (count != 0) result.counts["acknowledged"] = count;
}

// A state that is not normal is a warning. Only an alarm can be critical.
void add_node_health(const std::vector<NodeReport>& nodes, HealthResult& result) {
  std::size_t online_nodes = 0;
  for (const NodeReport& node : nodes) {
    if (node.state == NodeStatus::online) {
      ++online_nodes;
    } else if (!result.failed_nodes.contains(node.name)) {
      result.warn(notice::monitor_node_state(node.name, name_of(node.state)));
    }
  }
  result.counts["nodes"] = nodes.size();
  result.counts["nodes_online"] = online_nodes;
}

// A drill stops its canary on purpose, and has alarms of its own.
void add_vm_health(const StatusReport& status, HealthResult& result) {
  const std::vector<VmReport>& vms = status.vms;
  const std::string canary = status.drill.run ? canary_name(status.drill.run->canary) : "";
  std::size_t running_vms = 0;
  for (const VmReport& vm : vms) {
    if (vm.state == VmStatus::running || vm.state == VmStatus::migrating) ++running_vms;
    if (!has_problem(row_of(vm)) || result.failed_vms.contains(vm.name) || vm.name == canary) {
      continue;
    }
    result.warn(notice::monitor_vm_state(vm.name, name_of(vm.state), name_of(vm.health)));
  }
  result.counts["vms"] = vms.size();
  result.counts["vms_running"] = running_vms;
}

// A change in progress raises no alarm, although it may leave VMs without protection.
std::string describe_unprotected(const StatusReport& status) {
  std::size_t vms = 0;
  for (const auto& [cause, count] : status.coverage.unprotected) vms += count;
  std::string text = vms == 0 ? "" : ", " + count_of(vms, "VM") + " not protected";
  for (const RecoveryPlanReport& plan : status.disaster_recovery.plans) {
    if (plan.state == ReplicaCondition::ok) continue;
    text += fmt::format(", plan {} not protected yet", sanitize_line(plan.name));
  }
  return text;
}

bool is_checking(const StatusReport& status) {
  return status.reserve && status.reserve->checking;
}

HealthResult assess_cluster_health(const StatusReport& status) {
  const auto only = [](PluginStatus level, const Notice& cause) {
    return HealthResult{{{level, notice_json(cause)}}};
  };
  const auto has_alarm = [&](std::string_view code) {
    return std::ranges::count(status.alarms, code, &Notice::code) != 0;
  };
  if (!status.quorate) return only(PluginStatus::critical, notice::monitor_no_quorum());
  if (!status.synced) {
    // The alarms of this daemon come last.
    const auto own = std::ranges::find(status.alarms.rbegin(), status.alarms.rend(),
                                       notice::alarm_state_unwritable.name, &Notice::code);
    if (own != status.alarms.rend()) return only(PluginStatus::critical, *own);
  }
  if (!status.initialized) return only(PluginStatus::critical, notice::monitor_not_initialized());
  if (!status.synced) {
    return has_alarm(notice::alarm_ring_stalled.name)
               ? only(PluginStatus::critical, notice::alarm_ring_stalled())
               : only(PluginStatus::unknown, notice::monitor_not_synced());
  }
  HealthResult result;
  add_alarm_health(status.alarms, result);
  add_acknowledged_health(status, result);
  if (status.blocked_by && !has_alarm(status.blocked_by->code())) result.warn(*status.blocked_by);
  add_node_health(status.nodes, result);
  add_vm_health(status, result);
  if (result.problems.empty() && is_checking(status)) {
    result.problems.push_back({PluginStatus::unknown, notice_json(*status.reserve->checking)});
  }
  result.counts["alarms"] = status.alarms.size();
  result.unprotected = describe_unprotected(status);
  return result;
}

// Returns whether the status may be that of the moment in which a node joins, or in which the start
// of a new VM or of a dead node's VM is being planned.
bool may_be_settling(const StatusReport& status) {
  if (!status.quorate || !status.initialized) return false;
  if (!status.synced || status.blocked_by == notice::view_not_committed) return true;
  HealthResult alarmed;
  add_alarm_health(status.alarms, alarmed);
  add_acknowledged_health(status, alarmed);
  const auto awaits_plan = [&](const VmReport& vm) {
    return vm.state == VmStatus::pending && !alarmed.failed_vms.contains(vm.name);
  };
  if (std::ranges::any_of(status.vms, awaits_plan)) return true;
  return status.alarms.empty() &&
         (status.blocked_by ||
          std::ranges::count(status.nodes, NodeStatus::joining, &NodeReport::state) > 0);
}

HealthResult query_cluster_health(const Options& options) {
  // A monitoring system would page for that moment. Its plugins usually have 10 seconds.
  constexpr Duration kSettleTime{2000};
  constexpr Duration kCheckTime{6000};  // a fence agent may take seconds
  constexpr Duration kInterval{200};
  const auto begin = std::chrono::steady_clock::now();
  const auto is_worth_waiting = [&](const StatusReport& status) {
    const auto waited = std::chrono::steady_clock::now() - begin;
    if (waited >= options.timeout) return false;
    return (waited < kSettleTime && may_be_settling(status)) ||
           (waited < kCheckTime && is_checking(status) && status.alarms.empty());
  };
  auto fetched = fetch_status(options);
  while (std::holds_alternative<StatusReport>(fetched) &&
         is_worth_waiting(std::get<StatusReport>(fetched))) {
    std::this_thread::sleep_for(kInterval);
    fetched = fetch_status(options);
  }
  if (const auto* status = std::get_if<StatusReport>(&fetched))
    return assess_cluster_health(*status);
  const std::vector<Notice>& causes = std::get<ControlReply>(fetched).notices;
  const Notice cause = causes.empty() ? notice::ctl_reply_unreadable() : causes.front();
  return {{{PluginStatus::unknown, notice_json(cause)}}};
}

std::string_view plugin_status_name(PluginStatus status) {
  return kPluginStatusNames.at(static_cast<std::size_t>(status));
}

// Returns the summary and the performance data on the first line, and then the other problems.
std::string format_plugin_output(PluginStatus status, const HealthResult& result) {
  std::vector<std::string> lines;
  std::size_t total = 0;
  for (const HealthProblem& problem : result.problems) {
    if (!problem.details) continue;
    ++total;
    lines.push_back(sanitize_line(field(problem.cause, "message")));
    for (const std::string& detail : *problem.details) lines.push_back("  " + detail);
  }
  // '|' begins the performance data.
  for (std::string& line : lines) std::replace(line.begin(), line.end(), '|', '/');
  const Json& counts = result.counts;
  std::string text = fmt::format("CLUSTERD {} - ", plugin_status_name(status));
  text += total != 0 ? lines.front()
                     : fmt::format("{} of {} nodes online, {} of {} VMs running",
                                   field(counts, "nodes_online"), field(counts, "nodes"),
                                   field(counts, "vms_running"), field(counts, "vms"));
  if (total == 0) text += result.unprotected;
  if (total > 1) text += fmt::format(" (and {} more)", total - 1);
  if (counts.contains("acknowledged"))
    text += ", " + field(counts, "acknowledged") + " acknowledged";
  if (!counts.empty()) text += " |";
  for (const auto& count : counts.items()) text += " " + count.key() + "=" + count.value().dump();
  for (std::size_t i = 1; i < std::min(lines.size(), kMaxPluginLines); ++i) text += "\n" + lines[i];
  return text + "\n";
}

int run_health_check(const Options& options) {
  const HealthResult result = query_cluster_health(options);
  const PluginStatus status = result.status();
  if (options.json) {
    Json problems = Json::array();
    for (const HealthProblem& problem : result.problems) {
      problems.emplace_back(problem.cause)["status"] =
          lower_ascii(plugin_status_name(problem.status));
    }
    print_json({{"status", lower_ascii(plugin_status_name(status))},
                {"problems", problems},
                {"counts", result.counts}});
  } else {
    print_text(format_plugin_output(status, result));
  }
  return static_cast<int>(status);
}

}  // namespace

Commands health_commands() {
  return {{"health",
           "Check the cluster, and exit like a monitoring plugin (0 to 3)",
           {},
           run_health_check}};
}

}  // namespace clusterd::ctl
