#include "clusterd/ctl/status/health_check.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>

#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/model/api/names.h"
#include "clusterd/model/api/vm_filter.h"
#include "clusterd/notices/alarms.h"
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
};

struct HealthResult {
  std::vector<HealthProblem> problems;
  Json counts = Json::object();

  void warn(const Notice& cause) {
    problems.push_back({PluginStatus::warning, notice_json(cause)});
  }
};

// A state that is not normal is a warning. Only an alarm can be critical.
void add_node_health(const std::vector<NodeReport>& nodes, HealthResult& result) {
  std::size_t online_nodes = 0;
  for (const NodeReport& node : nodes) {
    if (node.state == NodeStatus::online) {
      ++online_nodes;
    } else {
      result.warn(notice::monitor_node_state(node.name, name_of(node.state)));
    }
  }
  result.counts["nodes"] = nodes.size();
  result.counts["nodes_online"] = online_nodes;
}

void add_vm_health(const std::vector<VmReport>& vms, HealthResult& result) {
  std::size_t running_vms = 0;
  for (const VmReport& vm : vms) {
    if (vm.state == VmStatus::running || vm.state == VmStatus::migrating) ++running_vms;
    if (!has_problem(row_of(vm))) continue;
    result.warn(notice::monitor_vm_state(vm.name, name_of(vm.state), name_of(vm.health)));
  }
  result.counts["vms"] = vms.size();
  result.counts["vms_running"] = running_vms;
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
  for (const Notice& alarm : status.alarms) {
    const bool critical = alarm_type(alarm).severity == AlarmSeverity::critical;
    result.problems.push_back({critical ? PluginStatus::critical : PluginStatus::warning,
                               Json::parse(alarm_json(alarm))});
  }
  if (status.blocked_by && !has_alarm(status.blocked_by->code())) result.warn(*status.blocked_by);
  add_node_health(status.nodes, result);
  add_vm_health(status.vms, result);
  result.counts["alarms"] = status.alarms.size();
  std::stable_sort(result.problems.begin(), result.problems.end(),
                   [](const auto& a, const auto& b) { return a.status > b.status; });
  return result;
}

HealthResult query_cluster_health(const Options& options) {
  const auto fetched = fetch_status(options);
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
  const auto message = [&](std::size_t index) {
    std::string text = sanitize_line(field(result.problems.at(index).cause, "message"));
    std::replace(text.begin(), text.end(), '|', '/');  // '|' begins the performance data
    return text;
  };
  const Json& counts = result.counts;
  const std::size_t total = result.problems.size();
  std::string text = fmt::format("CLUSTERD {} - ", plugin_status_name(status));
  text += total != 0 ? message(0)
                     : fmt::format("{} of {} nodes online, {} of {} VMs running",
                                   field(counts, "nodes_online"), field(counts, "nodes"),
                                   field(counts, "vms_running"), field(counts, "vms"));
  if (total > 1) text += fmt::format(" (and {} more)", total - 1);
  if (!counts.empty()) text += " |";
  for (const auto& count : counts.items()) text += " " + count.key() + "=" + count.value().dump();
  for (std::size_t i = 1; i < std::min(total, kMaxPluginLines); ++i) text += "\n" + message(i);
  return text + "\n";
}

int run_health_check(const Options& options) {
  const HealthResult result = query_cluster_health(options);
  const PluginStatus status =
      result.problems.empty() ? PluginStatus::ok : result.problems.front().status;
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
