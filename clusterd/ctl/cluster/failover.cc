#include "clusterd/ctl/cluster/failover.h"

#include <fmt/core.h>

#include <algorithm>
#include <limits>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/cluster/failover_costs.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/model/api/recovery_report.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/scripting.h"

namespace clusterd::ctl {
namespace {

// Formats a time that is counted from the new ring, or "-" if it has not been reached.
std::string format_offset(const std::optional<Duration>& offset) {
  return offset ? (*offset < Duration(0) ? "" : "+") + format_duration(*offset) : "-";
}

std::string lost_node_names(const FailoverReport& record) {
  std::string names;
  for (const FailoverReport::Node& lost : record.lost) add_to_list(names, lost.node);
  return names;
}

std::size_t count_vms(const FailoverReport& record, RecoveryState state) {
  return static_cast<std::size_t>(
      std::ranges::count(record.vms, state, &FailoverReport::Vm::state));
}

const char* failover_state(const FailoverReport& record) {
  if (!record.done) return "in progress";
  const bool is_complete = std::ranges::all_of(
      record.vms, [](const auto& vm) { return vm.state >= RecoveryState::unrecorded; });
  return is_complete ? "finished" : "incomplete";
}

std::string format_failover_list(const Json& list) {
  Table table({"ID", "TIME", "LOST NODES", "VMS", "FENCED", "FIRST VM UP", "LAST VM UP",
               "GUEST AGENTS UP", "ALL HEALTHY", "STATE"});
  for (const FailoverReport& record : read_report<FailoverList>(list).failovers) {
    const auto phase = [&](const char* name) { return format_offset(phase_time(record, name)); };
    table.add({std::to_string(record.id), format_time(record.ring), lost_node_names(record),
               std::to_string(record.vms.size()), phase("fenced"), phase("first_active"),
               phase("last_active"), phase("agents"), phase("healthy"), failover_state(record)});
  }
  return table.empty() ? "No failovers are recorded\n" : table.str();
}

// Returns the time of the failover's last event. An unfinished failover has no end, so that its
// timeline includes the later events that show why.
ClusterTime failover_end(const FailoverReport& record, const std::vector<NamedEvent>& events) {
  if (!record.done || count_vms(record, RecoveryState::not_healthy) > 0) {
    return ClusterTime{std::numeric_limits<std::int64_t>::max()};
  }
  const auto finished = std::ranges::find_if(events, [&](const NamedEvent& line) {
    return line.event.at >= record.ring && line.event.kind == EventKind::failover_done;
  });
  ClusterTime end = finished == events.end() ? record.ring : finished->event.at;
  for (const FailoverPhase& phase : record.phases) {
    if (phase.at) end = std::max(end, record.ring + *phase.at);
  }
  for (const FailoverReport::Vm& vm : record.vms) {
    if (vm.healthy) end = std::max(end, record.ring + *vm.healthy);
  }
  return end;
}

std::string format_timeline(const FailoverReport& record, const std::vector<NamedEvent>& events) {
  const ClusterTime end = failover_end(record, events);
  std::string text = "## Timeline\n\nTimes are counted from the change of the Corosync ring.\n\n";
  for (const auto& [event, node, vm] : events) {
    if (event.at < record.ring || event.at > end) continue;
    text += fmt::format("- {}: {}\n", format_duration(event.at - record.ring), format_event(event));
  }
  return text;
}

std::string format_recovery_summary(const FailoverReport& record, const FailoverCosts& costs) {
  if (costs.downtime) {
    return fmt::format("All VMs were running again after {}.", format_duration(*costs.downtime));
  }
  if (count_vms(record, RecoveryState::down) > 0) return "Not all VMs are running again yet.";
  const auto restarted =
      std::ranges::count_if(record.vms, [](const auto& vm) { return vm.active.has_value(); });
  return fmt::format("{} of {} had to be restarted on another node.", restarted,
                     count_of(record.vms.size(), "VM"));
}

// Returns a line that names the VMs, those that have not recovered first.
std::string format_guests(const FailoverReport& record, Duration detection) {
  std::vector<NamedRecovery> vms;
  for (const FailoverReport::Vm& vm : record.vms) {
    vms.push_back({vm.vm, vm.state});
    if (vm.healthy) vms.back().healthy_after = *vm.healthy + detection;
  }
  return fmt::format("Guests: {}.\n", render(summarize_recoveries(std::move(vms))));
}

// Returns a line, or nothing if no phase has ended.
std::string format_longest_phase(const FailoverCosts& costs) {
  const auto longest = std::ranges::max_element(costs.phases, {}, &FailoverCosts::Phase::duration);
  if (longest == costs.phases.end()) return "";
  return fmt::format("The longest phase was {}: {}. It depends on {}.\n", longest->name,
                     format_duration(longest->duration), longest->depends_on);
}

constexpr const char* kDowntimeNote =
    "The downtime ends when the VM runs again. It has recovered when its guest is healthy.\n";

std::string format_healthy(const FailoverReport::Vm& vm, Duration detection) {
  switch (vm.state) {
    case RecoveryState::down:
    case RecoveryState::booting:
      return "not yet";
    case RecoveryState::not_healthy:
      return "not healthy";
    case RecoveryState::lost_again:
      return "no: lost again";
    case RecoveryState::stopped:
      return "no: out of service";
    case RecoveryState::unrecorded:
      return "not recorded";
    case RecoveryState::unchecked:
      return "nothing checks it";
    case RecoveryState::healthy:
      break;
  }
  return vm.healthy ? format_duration(*vm.healthy + detection) : "-";
}

Table downtime_table(const FailoverReport& record, Duration detection) {
  Table vms({"VM", "FROM", "TO", "DOWNTIME", "HEALTHY AFTER"});
  for (const FailoverReport::Vm& vm : record.vms) {
    const char* not_restarted = vm.state == RecoveryState::down ? "still down" : "-";
    vms.add({vm.vm, vm.from, or_dash(vm.to),
             vm.active ? format_duration(*vm.active + detection) : not_restarted,
             format_healthy(vm, detection)});
  }
  return vms;
}

std::string format_failover_details(const FailoverReport& record, const FailoverCosts& costs) {
  Table milestones({"MILESTONE", "AFTER RING CHANGE"});
  for (const auto& [name, at] : record.phases) milestones.add({name, format_offset(at)});
  Table vms({"VM", "PLANNED", "ACTIVE", "START COMPLETED", "GUEST AGENT UP", "HEALTHY"});
  for (const FailoverReport::Vm& vm : record.vms) {
    vms.add({vm.vm, format_offset(vm.planned), format_offset(vm.active),
             format_offset(vm.create_returned), format_offset(vm.agent),
             format_offset(vm.healthy)});
  }
  const std::string text =
      fmt::format("\nEpoch {}, coordinator {}\n\n{}\n{}\n{}", record.epoch.value,
                  record.coordinator, milestones.str(), vms.str(), phase_table(costs).str());
  return costs.alternatives.empty() ? text : text + "\n" + alternative_table(costs).str();
}

int show_failover(const Options& options, std::uint64_t id, bool markdown) {
  const ControlReply reply = send_request(options, GetFailovers{id});
  if (reply.code != ReplyCode::done) return finish(options, reply);
  const auto [failovers, ring_detection] = read_report<FailoverList>(Json::parse(reply.payload));
  if (failovers.empty()) return reject(options, notice::ctl_failover_not_recorded(id));
  if (options.json) {
    print_json_text(reply.payload);
    return 0;
  }
  const FailoverReport& record = failovers.at(0);
  const Duration detection = record.detection.value_or(ring_detection);
  const ControlReply stored = send_request(options, GetConfiguration{});
  if (stored.code != ReplyCode::done) return finish(options, stored);
  const Json config = Json::parse(stored.payload);
  if (!markdown) {
    print_text(format_failover(record, detection, config, options.verbose));
    return 0;
  }
  // Request the oldest events since the failover began. Any number of newer ones may exist.
  const ControlReply history = send_request(options, GetHistory{.since = record.ring, .newest = 0});
  if (history.code != ReplyCode::done) return finish(options, history);
  auto page = read_report<HistoryPage<>>(Json::parse(history.payload));
  std::erase_if(page.events, [&](const NamedEvent& line) {
    return !is_event_listed(line.event, options.verbose);
  });
  print_text(format_failover_report(record, detection, config, page.events));
  return 0;
}

}  // namespace

std::string format_failover(const FailoverReport& record, Duration detection, const Json& config,
                            bool verbose) {
  const FailoverCosts costs = analyze_failover(record, detection, config);
  std::string text =
      fmt::format("Failover {}, {}: lost {}. {}\n", record.id, format_time(record.ring),
                  lost_node_names(record), format_recovery_summary(record, costs));
  text += format_guests(record, detection);
  for (const FailoverReport::Node& lost : record.lost) text += format_lost_node(lost, record.done);
  for (const FailoverReport::Vm& vm : record.vms) {
    if (vm.migrations == 0) continue;
    text += fmt::format("Live migrations that were needed to make room for {}: {}\n", vm.vm,
                        vm.migrations);
  }
  text += format_longest_phase(costs) + kDowntimeNote + "\n";
  text += downtime_table(record, detection).str();
  return verbose ? text + format_failover_details(record, costs) : text;
}

std::string format_failover_report(const FailoverReport& record, Duration detection,
                                   const Json& config, const std::vector<NamedEvent>& events) {
  const FailoverCosts costs = analyze_failover(record, detection, config);
  std::string vm_names;
  for (const FailoverReport::Vm& vm : record.vms) add_to_list(vm_names, vm.vm);
  std::string text = fmt::format(
      "# Failover {}, {}\n\nLost nodes: {}. Affected VMs: {}. {}\n\n{}\n## Duration by phase\n\n{}",
      record.id, format_time(record.ring), lost_node_names(record), vm_names,
      format_recovery_summary(record, costs), format_guests(record, detection),
      phase_table(costs).markdown());
  if (!costs.phases.empty()) text += "\n" + format_longest_phase(costs);
  if (!costs.alternatives.empty()) {
    text += "\n## Possible improvements\n\n" + alternative_table(costs).markdown();
  }
  text += "\n## Lost nodes\n\n";
  for (const FailoverReport::Node& lost : record.lost)
    text += format_lost_node(lost, record.done) + "\n";
  return fmt::format("{}## VMs\n\n{}\n{}\n{}", text, downtime_table(record, detection).markdown(),
                     kDowntimeNote, format_timeline(record, events));
}

Commands failover_commands() {
  static std::optional<std::uint64_t> id;
  static bool markdown = false;
  const Commands failover{
      {"list",
       "List the recorded failovers and the times of their phases",
       {},
       [](const Options& options) {
         return run_query(options, GetFailovers{}, format_failover_list);
       }},
      {"show",
       "Show the details of one failover",
       {{.name = "id", .target = &id, .help = "ID from `failover list`", .required = true},
        {"--markdown", &markdown, "Print an incident report in Markdown"}},
       [](const Options& options) { return show_failover(options, *id, markdown); }}};
  return {{.name = "failover",
           .help = "Show past failovers and their duration",
           .subcommands = failover}};
}

}  // namespace clusterd::ctl
