#include "clusterd/ctl/cluster/failover.h"

#include <fmt/core.h>

#include <algorithm>
#include <limits>

#include "clusterd/base/units.h"
#include "clusterd/ctl/cluster/failover_costs.h"
#include "clusterd/ctl/core/command.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/scripting.h"

namespace clusterd::ctl {
namespace {

// Formats a time that is counted from the new ring, or "-" if it has not been reached.
std::string offset_field(const Json& object, const char* key) {
  const auto offset = duration_field(object, key);
  return offset ? (*offset < Duration(0) ? "" : "+") + format_duration(*offset) : "-";
}

std::string format_failover_list(const Json& list) {
  Table table({"ID", "TIME", "LOST NODES", "VMS", "FENCED", "FIRST VM UP", "LAST VM UP",
               "GUEST AGENTS UP", "STATE"});
  for (const Json& record : list.at("failovers")) {
    const Json& phases = record.at("phases_ms");
    table.add({field(record, "id"), field(record, "ring_at"), join_names(record.at("lost"), "node"),
               std::to_string(record.at("vms").size()), offset_field(phases, "fenced"),
               offset_field(phases, "first_active"), offset_field(phases, "last_active"),
               offset_field(phases, "agents"),
               record.at("done").get<bool>() ? "finished" : "in progress"});
  }
  return table.empty() ? "No failovers are recorded\n" : table.str();
}

// Returns the time of the failover's last event, in milliseconds since 1970. An unfinished failover
// has no end, so that its timeline includes the later events that show why.
std::int64_t failover_end_ms(const Json& record, const Json& events) {
  if (!record.at("done").get<bool>()) return std::numeric_limits<std::int64_t>::max();
  const auto begin = record.at("ring_at_ms").get<std::int64_t>();
  const auto finished = std::find_if(events.begin(), events.end(), [&](const Json& event) {
    return event.at("at_ms") >= begin && field(event, "kind") == name_of(EventKind::failover_done);
  });
  std::int64_t end = finished == events.end() ? begin : finished->at("at_ms").get<std::int64_t>();
  for (const Json& phase : record.at("phases_ms")) {
    if (!phase.is_null()) end = std::max(end, begin + phase.get<std::int64_t>());
  }
  return end;
}

std::string format_timeline(const Json& record, const Json& events) {
  const auto begin = record.at("ring_at_ms").get<std::int64_t>();
  const std::int64_t end = failover_end_ms(record, events);
  std::string text = "## Timeline\n\nTimes are counted from the change of the Corosync ring.\n\n";
  for (const Json& event : events) {
    const auto at = event.at("at_ms").get<std::int64_t>();
    if (at < begin || at > end) continue;
    text += fmt::format("- {}: {}\n", format_duration(Duration(at - begin)), format_event(event));
  }
  return text;
}

std::string format_recovery_summary(const Json& record, const FailoverCosts& costs) {
  if (costs.downtime) {
    return fmt::format("All VMs were running again after {}.", format_duration(*costs.downtime));
  }
  if (!record.at("done").get<bool>()) return "Not all VMs are running again yet.";
  const Json& vms = record.at("vms");
  const auto restarted = std::count_if(
      vms.begin(), vms.end(), [](const Json& vm) { return !vm.at("active_ms").is_null(); });
  return fmt::format("{} of {} had to be restarted on another node.", restarted,
                     count_of(vms.size(), "VM"));
}

int show_failover(const Options& options, std::uint64_t id, bool markdown) {
  const ControlReply reply = send_request(options, GetFailovers{id});
  if (reply.code != ReplyCode::done) return finish(options, reply);
  const Json list = Json::parse(reply.payload);
  if (list.at("failovers").empty()) return reject(options, notice::ctl_failover_not_recorded(id));
  if (options.json) {
    print_text(reply.payload + "\n");
    return 0;
  }
  const Json& record = list.at("failovers").at(0);
  const Duration detection = duration_field(list, "detection_ms").value_or(Duration(0));
  const ControlReply stored = send_request(options, GetConfiguration{});
  if (stored.code != ReplyCode::done) return finish(options, stored);
  const Json config = Json::parse(stored.payload);
  if (!markdown) {
    print_text(format_failover(record, detection, config));
    return 0;
  }
  // Request the oldest events since the failover began. Any number of newer ones may exist.
  const ControlReply history = send_request(
      options,
      GetHistory{.since = ClusterTime{record.at("ring_at_ms").get<std::int64_t>()}, .newest = 0});
  if (history.code != ReplyCode::done) return finish(options, history);
  print_text(
      format_failover_report(record, detection, config, Json::parse(history.payload).at("events")));
  return 0;
}

}  // namespace

std::string format_failover(const Json& record, Duration detection, const Json& config) {
  std::string text =
      fmt::format("Failover {}: ring changed at {}, coordinator {}\n", field(record, "id"),
                  field(record, "ring_at"), field(record, "coordinator"));
  for (const Json& lost : record.at("lost"))
    text += format_lost_node(lost, record.at("done").get<bool>());
  Table milestones({"MILESTONE", "AFTER RING CHANGE"});
  const Json& phases = record.at("phases_ms");
  for (const auto& phase : phases.items()) {
    milestones.add({phase.key(), offset_field(phases, phase.key().c_str())});
  }
  Table vms({"VM", "FROM", "TO", "PLANNED", "ACTIVE", "START COMPLETED", "GUEST AGENT UP"});
  for (const Json& vm : record.at("vms")) {
    vms.add({field(vm, "vm"), field(vm, "from"), field(vm, "to", "-"),
             offset_field(vm, "planned_ms"), offset_field(vm, "active_ms"),
             offset_field(vm, "create_returned_ms"), offset_field(vm, "agent_ms")});
  }
  std::string recoveries = vms.str();
  for (const Json& vm : record.at("vms")) {
    const std::uint32_t migrations = vm.value("room_migrations", 0U);
    if (migrations == 0) continue;
    recoveries += fmt::format("Live migrations that were needed to make room for {}: {}\n",
                              field(vm, "vm"), migrations);
  }
  const FailoverCosts costs = analyze_failover(record, detection, config);
  text += fmt::format("\n{}\n{}\n{}", milestones.str(), recoveries, phase_table(costs).str());
  return costs.alternatives.empty() ? text : text + "\n" + alternative_table(costs).str();
}

std::string format_failover_report(const Json& record, Duration detection, const Json& config,
                                   const Json& events) {
  const FailoverCosts costs = analyze_failover(record, detection, config);
  const bool done = record.at("done").get<bool>();
  std::string text = fmt::format(
      "# Failover {}, {}\n\nLost nodes: {}. Affected VMs: {}. {}\n\n## Duration by phase\n\n{}",
      field(record, "id"), field(record, "ring_at"), join_names(record.at("lost"), "node"),
      join_names(record.at("vms"), "vm"), format_recovery_summary(record, costs),
      phase_table(costs).markdown());
  const auto longest =
      std::max_element(costs.phases.begin(), costs.phases.end(),
                       [](const auto& a, const auto& b) { return a.duration < b.duration; });
  if (longest != costs.phases.end()) {
    text += fmt::format("\nThe longest phase was {}. It depends on {}.\n", longest->name,
                        longest->depends_on);
  }
  if (!costs.alternatives.empty()) {
    text += "\n## Possible improvements\n\n" + alternative_table(costs).markdown();
  }
  text += "\n## Lost nodes\n\n";
  for (const Json& lost : record.at("lost")) text += format_lost_node(lost, done) + "\n";
  Table vms({"VM", "FROM", "TO", "DOWNTIME"});
  for (const Json& vm : record.at("vms")) {
    const auto active = duration_field(vm, "active_ms");
    vms.add({field(vm, "vm"), field(vm, "from"), field(vm, "to", "-"),
             active ? format_duration(*active + detection)
             : done ? "-"
                    : "still down"});
  }
  return fmt::format("{}## VMs\n\n{}\n{}", text, vms.markdown(), format_timeline(record, events));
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
