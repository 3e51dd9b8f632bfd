#include "clusterd/codec/json_report.h"

#include <algorithm>
#include <iterator>
#include <nlohmann/json.hpp>
#include <tuple>

#include "clusterd/base/text.h"
#include "clusterd/codec/json_backups.h"
#include "clusterd/codec/json_load.h"
#include "clusterd/codec/json_migrations.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/codec/json_sites.h"
#include "clusterd/codec/json_tasks.h"
#include "clusterd/model/api/failover_phases.h"
#include "clusterd/model/api/names.h"
#include "clusterd/model/cluster/node_name.h"
#include "clusterd/notices/alarms.h"

namespace clusterd {
namespace {

// Keys keep their order, because people read the output too.
using Json = nlohmann::ordered_json;

std::string dump(const Json& json) {
  return json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

Json text_or_null(const std::string& text) {
  return text.empty() ? Json(nullptr) : Json(text);
}

Json alarms_json(const std::vector<Notice>& alarms) {
  Json all = Json::array();
  for (const Notice& alarm : alarms) {
    const AlarmType type = alarm_type(alarm);
    Json& json = all.emplace_back(notice_json(alarm));
    json["severity"] = name_of(type.severity);
    json["runbook"] = *type.runbook == 0 ? Json() : Json(std::string("Clusterd") + type.runbook);
  }
  return all;
}

Json ms_or_null(const std::optional<Duration>& span) {
  return span ? Json(span->count()) : Json(nullptr);
}

Json json_of(const std::optional<NodeReport::Watchdog>& watchdog) {
  if (!watchdog) return nullptr;
  return {{"armed", watchdog->armed},
          {"trusted", watchdog->trusted},
          {"device", watchdog->device},
          {"problem", notice_json(watchdog->problem)},
          {"wait_ms", watchdog->wait.count()}};
}

Json json_of(const std::vector<NodeReport::Storage>& storages) {
  Json json = Json::array();
  for (const auto& storage : storages) {
    json.push_back({{"name", storage.name},
                    {"lost", storage.lost},
                    {"problem", notice_json(storage.problem)},
                    {"missing_heartbeats", storage.missing_heartbeats}});
  }
  return json;
}

Json json_of(const std::vector<ResourceReport>& resources) {
  Json json = Json::array();
  for (const ResourceReport& resource : resources) {
    Json holders = Json::array();
    for (const ResourceReport::Holder& holder : resource.holders) {
      holders.push_back({{"node", holder.node},
                         {"state", yaml_value(holder.state)},
                         {"problem", notice_json(holder.problem)}});
    }
    json.push_back({{"name", resource.name},
                    {"agent", resource.agent},
                    {"exclusive", resource.exclusive},
                    {"duplicate", resource.duplicate},
                    {"holders", holders}});
  }
  return json;
}

Json json_of(const VoteStatus& votes) {
  if (votes.quorum == 0) return nullptr;
  return {{"own", votes.votes},
          {"quorum", votes.quorum},
          {"device", votes.device_votes},
          {"device_needs_half", votes.device_needs_half}};
}

Json json_of(const NodeReport& node) {
  Json devices = Json::array();
  for (const auto& device : node.fence_devices) {
    devices.push_back({{"name", device.name},
                       {"power", name_of(device.power)},
                       {"verified", device.verified},
                       {"fence_failed", device.fence_failed},
                       {"duration_ms", device.duration.count()},
                       {"unreachable_from", device.unreachable_from}});
  }
  const bool known = node.capacity.memory != 0;
  return {
      {"name", node.name},
      {"id", node.id.value},
      {"state", name_of(node.state)},
      {"reason", notice_json(node.reason)},
      {"role", name_of(node.role)},
      {"declared", node.declared},
      {"capacity", known ? Json{{"memory", node.capacity.memory}, {"vcpus", node.capacity.vcpus}}
                         : Json(nullptr)},
      {"memory_total", node.memory_total},
      {"memory_used", node.memory_used},
      {"degraded", node.degraded},
      {"vcpus_total", node.vcpus_total},
      {"vcpus_used", node.vcpus_used},
      {"vms", node.vms},
      {"fence_devices", devices},
      {"cpu_vendor", node.cpu_vendor},
      {"cpu_model", node.cpu_model},
      {"cpu_pool", text_or_null(node.cpu_pool)},
      {"fenceable", node.fenceable},
      {"quarantined", node.quarantined},
      {"votes", json_of(node.votes)},
      {"watchdog", json_of(node.watchdog)},
      {"storages", json_of(node.storages)},
      {"version", text_or_null(node.version)},
      {"feature_level", node.feature_level == 0 ? Json(nullptr) : Json(node.feature_level)},
      {"restart_blocked_by", notice_json(node.restart_blocked_by)}};
}

Json json_of(const std::optional<DowntimeReport>& downtime) {
  if (!downtime) return nullptr;
  return {{"detected", downtime->detected.count()}, {"agreed", downtime->agreed.count()},
          {"fenced", downtime->fenced.count()},     {"started", downtime->started.count()},
          {"locked", downtime->locked.count()},     {"total", downtime->total().count()}};
}

Json json_of(const std::optional<StartErrorReport>& failed) {
  if (!failed) return nullptr;
  return {{"code", name_of(failed->error)},
          {"class", name_of(class_of(failed->error))},
          {"node", failed->node},
          {"message", failed->message},
          {"at", format_time(failed->at)}};
}

Json json_of(const std::optional<StartBlockedReport>& blocked) {
  if (!blocked) return nullptr;
  return {{"error", json_of(std::optional(blocked->cause))},
          {"since", format_time(blocked->since)},
          {"attempts", blocked->attempts}};
}

Json json_of(const DefinitionReport& definition) {
  const auto list = [](const std::vector<DefinitionReport::Difference>& differences) {
    const auto source = [](const auto& text) { return text ? Json(*text) : Json(nullptr); };
    Json devices = Json::array();
    for (const auto& one : differences) {
      devices.push_back({{"device", one.device},
                         {"declared", source(one.declared)},
                         {"running", source(one.running)}});
    }
    return devices;
  };
  return {{"drift", list(definition.drift)},
          {"pending", list(definition.pending)},
          {"start_blocked_by", notice_json(definition.start_blocked_by)}};
}

Json json_of(const std::optional<HoldReport>& hold) {
  if (!hold) return nullptr;
  return {
      {"cause", code_of(hold->cause)}, {"node", hold->node}, {"since", format_time(hold->since)}};
}

Json json_of(const std::optional<VmReport::MigrationProgress>& progress) {
  if (!progress) return nullptr;
  return {{"percent", progress->percent}, {"remaining", progress->remaining}};
}

Json json_of(const std::optional<ReadinessReport>& readiness) {
  if (!readiness) return nullptr;
  Json problems = Json::array();
  for (const auto& problem : readiness->problems) {
    problems.push_back({{"node", problem.node},
                        {"readiness", yaml_value(readiness_of(problem.cause))},
                        {"cause", yaml_value(problem.cause)},
                        {"kind", text_or_null(problem.kind)},
                        {"resource", text_or_null(problem.resource)},
                        {"reason", notice_json(problem.reason)}});
  }
  return {
      {"best", yaml_value(readiness->best)}, {"ready", readiness->ready}, {"problems", problems}};
}

Json json_of(const VmReport::Disks& disks) {
  Json problems = Json::array();
  for (const Notice& problem : disks.io_problems) problems.push_back(notice_json(problem));
  for (const Notice& problem : disks.lock_problems) problems.push_back(notice_json(problem));
  return {{"lock_lease_ms", ms_or_null(disks.lock_lease)}, {"problems", std::move(problems)}};
}

Json json_of(const std::optional<FirmwareReport>& firmware) {
  if (!firmware) return nullptr;
  return {{"state", name_of(firmware->state)},
          {"size", firmware->size},
          {"changed", firmware->changed ? Json(format_time(*firmware->changed)) : Json(nullptr)},
          {"reason", notice_json(firmware->reason)}};
}

Json json_of(const VmReport& vm) {
  return {{"name", vm.name},
          {"uuid", vm.uuid},
          {"desired", name_of(vm.desired)},
          {"declared", vm.declared ? Json(name_of(*vm.declared)) : Json(nullptr)},
          {"state", name_of(vm.state)},
          {"node", text_or_null(vm.node)},
          {"health", name_of(vm.health)},
          {"priority", vm.priority},
          {"memory", vm.size.memory},
          {"vcpus", vm.size.vcpus},
          {"preemptible", vm.preemptible},
          {"group", text_or_null(vm.group)},
          {"reason", notice_json(vm.reason)},
          {"rto_ms", ms_or_null(vm.rto)},
          {"downtime_ms", json_of(vm.downtime)},
          {"measured_downtime_ms", ms_or_null(vm.measured_downtime)},
          {"start_blocked", json_of(vm.start_blocked)},
          {"readiness", json_of(vm.readiness)},
          {"hold", json_of(vm.hold)},
          {"definition", json_of(vm.definition)},
          {"firmware", json_of(vm.firmware)},
          {"defined_on", vm.defined_on},
          {"disks", json_of(vm.disks)},
          {"migration_progress", json_of(vm.migration_progress)}};
}

Json json_of(const UndeclaredReport& vm) {
  return {{"name", vm.name},          {"uuid", vm.uuid},        {"node", vm.node},
          {"memory", vm.size.memory}, {"vcpus", vm.size.vcpus}, {"os", text_or_null(vm.os)}};
}

Json json_of(const LimitReport& limit) {
  const LimitNames names = names_of(limit.cause);
  return {{"code", names.code},
          {"cause", names.cause},
          {"down", limit.down},
          {"node", text_or_null(limit.node)},
          {"reason", notice_json(limit.reason)}};
}

Json json_of(const std::optional<ReserveReport>& reserve) {
  if (!reserve) return nullptr;
  Json blocking = Json::array();
  for (const auto& one : reserve->blocking) {
    blocking.push_back({{"down", one.down}, {"vm", text_or_null(one.vm)}});
  }
  Json domains = Json::array();
  for (const auto& one : reserve->domains) {
    domains.push_back({{"label", one.label},
                       {"value", one.value},
                       {"nodes", one.nodes},
                       {"ok", !one.limit},
                       {"limit", one.limit ? json_of(*one.limit) : Json(nullptr)},
                       {"vm", text_or_null(one.vm)}});
  }
  return {{"required", reserve->required},
          {"tolerated", reserve->tolerated},
          {"at_least", reserve->at_least},
          {"ok", reserve->ok},
          {"proof", name_of(reserve->proof)},
          {"limit", json_of(reserve->limit)},
          {"capacity",
           {{"tolerated", reserve->capacity.tolerated},
            {"at_least", reserve->capacity.at_least},
            {"ok", reserve->capacity.ok}}},
          {"blocking", blocking},
          {"failure_domains", domains},
          {"remedy", notice_json(reserve->remedy)}};
}

// Returns the name of the event's VM, its UUID if the VM was deleted, or "" if there is none.
std::string vm_of(const HistoryEvent& event, const ClusterState* state) {
  if (!event.vm) return {};
  if (state == nullptr) return event.vm->str();
  const auto vm = state->vms.find(*event.vm);
  return vm == state->vms.end() ? event.vm->str() : vm->second.name;
}

std::string node_of(const HistoryEvent& event, const ClusterState* state) {
  if (!event.node || state == nullptr) return {};
  const auto node = state->nodes.find(*event.node);
  return node == state->nodes.end() ? "" : node->second.name;
}

Json json_of(const HistoryEvent& event, const ClusterState* state) {
  Json json = {{"sequence", event.sequence},
               {"at", format_time(event.at)},
               {"at_ms", event.at.ms},
               {"kind", name_of(event.kind)},
               {"node", text_or_null(node_of(event, state))},
               {"vm", text_or_null(vm_of(event, state))}};
  json.update(notice_json(event.notice));
  json["by"] = text_or_null(event.by);
  return json;
}

// Milliseconds from the new ring, or null.
Json phase(const FailoverRecord& record, const std::optional<ClusterTime>& at) {
  if (!at) return nullptr;
  return (*at - record.ring).count();
}

Json phases_json(const FailoverRecord& record) {
  Json json;
  for (const FailoverPhase& phase : phases_of(record)) {
    json[phase.name] = phase.at ? Json(phase.at->count()) : Json(nullptr);
  }
  return json;
}

Json notice_of(const FlatMap<NodeId, Notice>& notices, NodeId node) {
  const auto found = notices.find(node);
  return found == notices.end() ? Json(nullptr) : notice_json(found->second);
}

Json json_of(const ClusterState& state, const FailoverRecord& record) {
  Json lost = Json::array();
  for (const auto& [node, at] : record.fenced) {
    const auto found_off = record.found_off.find(node);
    const bool early = found_off != record.found_off.end();
    lost.push_back({{"node", node_name(state, node)},
                    {"fenced_ms", phase(record, at)},
                    {"confirmation", notice_of(record.confirmation, node)},
                    {"found_off_ms", early ? phase(record, found_off->second) : Json(nullptr)},
                    {"cut_off", notice_of(record.cut_off, node)}});
  }
  Json vms = Json::array();
  for (const auto& [id, vm] : record.vms) {
    vms.push_back({{"vm", record.names.at(id)},
                   {"from", node_name(state, vm.from.node)},
                   {"to", vm.to ? Json(node_name(state, *vm.to)) : Json(nullptr)},
                   {"planned_ms", phase(record, vm.planned)},
                   {"active_ms", phase(record, vm.active)},
                   {"create_returned_ms", phase(record, vm.create_returned)},
                   {"agent_ms", phase(record, vm.agent)},
                   {"room_migrations", vm.migrations}});
  }
  return {{"id", record.id},
          {"epoch", record.epoch.value},
          {"ring_at", format_time(record.ring)},
          {"ring_at_ms", record.ring.ms},
          {"coordinator", node_name(state, record.coordinator)},
          {"done", record.done},
          {"lost", lost},
          {"vms", vms},
          {"phases_ms", phases_json(record)}};
}

}  // namespace

std::string to_json(const StatusReport& report) {
  Json cluster{{"name", report.name},
               {"uuid", report.initialized ? Json(report.uuid) : Json(nullptr)},
               {"initialized", report.initialized},
               {"quorate", report.quorate},
               {"synced", report.synced},
               {"epoch", report.epoch},
               {"coordinator", text_or_null(report.coordinator)},
               {"members", report.members},
               {"armed", report.armed},
               {"wait_for_all", report.wait_for_all},
               {"reserve", json_of(report.reserve)},
               {"blocked_by", notice_json(report.blocked_by)},
               {"config_version", report.config_version},
               {"feature_level", report.feature_level},
               {"time", format_time(report.time)}};
  Json nodes = Json::array();
  for (const NodeReport& node : report.nodes) nodes.push_back(json_of(node));
  // A tree for all VMs would take several times the memory of their text.
  std::string vms;
  for (const VmReport& vm : report.vms) add_to_list(vms, dump(json_of(vm)), ",");
  Json operations = Json::array();
  for (const OperationReport& operation : report.operations) {
    operations.push_back({{"id", operation.id},
                          {"kind", name_of(operation.kind)},
                          {"vm", text_or_null(operation.vm)},
                          {"node", operation.node},
                          {"executor", operation.executor},
                          {"since", format_time(operation.since)},
                          {"unknown", operation.unknown},
                          {"cause", notice_json(operation.cause)}});
  }
  Json undeclared = Json::array();
  for (const UndeclaredReport& vm : report.undeclared) undeclared.push_back(json_of(vm));
  std::string text =
      dump({{"cluster", cluster}, {"alarms", alarms_json(report.alarms)}, {"nodes", nodes}});
  text.back() = ',';
  text.append(R"("vms":[)").append(vms).append("],");
  const std::string rest =
      dump({{"operations", operations},
            {"violations", violations_json(report.scheduling.violations)},
            {"undeclared", undeclared},
            {"resources", json_of(report.resources)},
            {"backups", backups_json(report.backups)},
            {"tasks", tasks_json(report.tasks)},
            {"disaster_recovery", disaster_recovery_json(report.disaster_recovery)},
            {"load", load_json(report.scheduling.load)},
            {"coverage",
             {{"active", report.coverage.active},
              {"recovered", report.coverage.recovered},
              {"checked", report.coverage.checked},
              {"placed", report.coverage.placed},
              {"backed_up", report.coverage.backed_up},
              {"replicated", report.coverage.replicated},
              {"without_backup", report.coverage.without_backup}}}});
  return std::move(text.append(rest, 1));
}

std::string to_json(const ExplainReport& report) {
  Json nodes = Json::array();
  for (const auto& candidate : report.nodes) {
    nodes.push_back({{"node", candidate.node},
                     {"fits", candidate.fits},
                     {"reason", notice_json(candidate.reason)},
                     {"start_error", json_of(candidate.start_error)}});
  }
  Json history = Json::array();
  for (const HistoryEvent& event : report.history) history.push_back(json_of(event, nullptr));
  return dump({{"vm", json_of(report.vm)},
               {"reasons", notice_json(report.reasons)},
               {"nodes", nodes},
               {"history", history}});
}

std::string to_json(const ReserveReport& report) {
  return dump(json_of(std::optional(report)));
}

std::string to_json(const std::vector<TaskReport>& tasks, bool synced) {
  return dump({{"synced", synced}, {"tasks", tasks_json(tasks)}});
}

std::string to_json(const ForecastReport& report) {
  Json actions = Json::array();
  for (const auto& action : report.actions) {
    actions.push_back({{"vm", action.vm},
                       {"action", name_of(action.action)},
                       {"from", text_or_null(action.from)},
                       {"to", text_or_null(action.to)}});
  }
  Json assumed = Json::array();
  for (const auto& place : report.assumed) {
    assumed.push_back({{"vm", place.vm}, {"node", place.node}});
  }
  Json unplaced = Json::array();
  for (const auto& vm : report.unplaced) {
    Json reasons = Json::array();
    for (const auto& node : vm.reasons) {
      reasons.push_back({{"node", node.node}, {"reason", notice_json(node.reason)}});
    }
    unplaced.push_back({{"vm", vm.vm},
                        {"guaranteed", vm.guaranteed},
                        {"reason", notice_json(vm.reason)},
                        {"reasons", std::move(reasons)}});
  }
  Json staying = Json::array();
  for (const auto& vm : report.staying) {
    staying.push_back({{"vm", vm.vm}, {"node", vm.node}, {"reason", notice_json(vm.reason)}});
  }
  Json unrecovered = Json::array();
  for (const auto& place : report.unrecovered) {
    unrecovered.push_back({{"vm", place.vm}, {"node", place.node}});
  }
  return dump({{"feasible", report.feasible},
               {"blocked_by", report.blocked_by ? json_of(*report.blocked_by) : Json(nullptr)},
               {"unrecovered", std::move(unrecovered)},
               {"actions", std::move(actions)},
               {"migrations", migrations_json(report.migrations)},
               {"violations", violations_json(report.violations)},
               {"unplaced", std::move(unplaced)},
               {"staying", std::move(staying)},
               {"degraded", report.degraded},
               {"assumed", std::move(assumed)},
               {"reserve", json_of(report.reserve)},
               {"reserve_before", json_of(report.reserve_before)},
               {"drain_rejected", notice_json(report.drain_rejected)},
               {"drain_problems", notice_json(report.drain_problems)}});
}

std::string to_json(const RebalanceReport& report) {
  Json moves = Json::array();
  for (const auto& move : report.moves) {
    moves.push_back(
        {{"vm", move.vm}, {"from", move.from}, {"to", move.to}, {"reason", name_of(move.reason)}});
  }
  return dump({{"blocked_by", notice_json(report.blocked_by)},
               {"migrations", std::move(moves)},
               {"imbalance_before", report.spread_before / 1e6},
               {"imbalance_after", report.spread_after / 1e6}});
}

HistoryLine history_line(const ClusterState& state, const HistoryEvent& event) {
  return {event.sequence, event.at, vm_of(event, &state), node_of(event, &state),
          dump(json_of(event, &state))};
}

std::vector<HistoryLine> history_lines(const ClusterState& state, const GetHistory& wanted) {
  std::vector<HistoryLine> lines;
  // Returns true once there are enough lines.
  const auto take = [&](const auto& entry) {
    const HistoryEvent& event = entry.second;
    const bool matches = (!wanted.since || event.at >= *wanted.since) &&
                         (!wanted.until || event.at <= *wanted.until) &&
                         (wanted.vm.empty() || vm_of(event, &state) == wanted.vm) &&
                         (wanted.node.empty() || node_of(event, &state) == wanted.node);
    if (matches) lines.push_back(history_line(state, event));
    return lines.size() > wanted.limit();
  };
  const auto begin = state.history.upper_bound(wanted.after_sequence);
  if (wanted.newest == 0) {
    std::ignore = std::find_if(begin, state.history.end(), take);
  } else {
    std::ignore = std::find_if(state.history.rbegin(), std::make_reverse_iterator(begin), take);
    std::reverse(lines.begin(), lines.end());
  }
  return lines;
}

std::string history_json(const GetHistory& wanted, const std::vector<HistoryLine>& old,
                         const std::vector<HistoryLine>& recent) {
  const std::size_t all = old.size() + recent.size();
  const std::size_t count = std::min<std::size_t>(all, wanted.limit());
  const std::size_t first = wanted.newest == 0 ? 0 : all - count;
  std::string text = R"({"events":[)";
  for (std::size_t i = first; i < first + count; ++i) {
    if (i != first) text += ',';
    text += i < old.size() ? old[i].json : recent[i - old.size()].json;
  }
  return text + (all > count ? R"(],"more":true})" : R"(],"more":false})");
}

std::string diagnostics_json(const ClusterState& state, const VmId& vm, NodeId here,
                             const std::vector<SavedDiagnostics>& kept) {
  Json diagnostics = Json::array();
  for (const SavedDiagnostics& one : kept) {
    Json files = Json::array();
    for (const auto& file : one.files) {
      files.push_back(
          {{"name", file.name}, {"bytes", file.size}, {"path", text_or_null(file.path)}});
    }
    diagnostics.push_back({{"name", one.name}, {"reason", one.reason}, {"files", files}});
  }
  Json elsewhere = Json::array();
  for (const auto& [sequence, event] : state.history) {
    if (event.kind != EventKind::vm_diagnostics || event.vm != vm || event.node == here) continue;
    elsewhere.push_back(json_of(event, &state));
  }
  return dump({{"diagnostics", diagnostics}, {"elsewhere", elsewhere}});
}

std::string failovers_json(const ClusterState& state, std::optional<std::uint64_t> id,
                           Duration detection) {
  Json failovers = Json::array();
  for (const auto& [number, record] : state.failovers) {
    if (id && *id != number) continue;
    failovers.push_back(json_of(state, record));
  }
  return dump(
      {{"failovers", failovers},
       {"detection_ms", detection == Duration(0) ? Json(nullptr) : Json(detection.count())}});
}

}  // namespace clusterd
