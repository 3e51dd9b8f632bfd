#include "clusterd/codec/json_report.h"

#include <algorithm>
#include <ctime>
#include <iterator>
#include <nlohmann/json.hpp>
#include <tuple>

#include "clusterd/model/failover_phases.h"
#include "clusterd/model/node_name.h"

namespace clusterd {
namespace {

// ordered: people read it too.
using Json = nlohmann::ordered_json;

std::string dump(const Json& json) {
  return json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

const char* name_of(DesiredState state) {
  switch (state) {
    case DesiredState::running:
      return "running";
    case DesiredState::stopped:
      return "stopped";
    case DesiredState::ignored:
      return "ignored";
  }
  return "";
}

const char* name_of(Power power) {
  switch (power) {
    case Power::on:
      return "on";
    case Power::off:
      return "off";
    case Power::unknown:
      return "unknown";
  }
  return "";
}

Json ms_or_null(const std::optional<Duration>& span) {
  return span ? Json(span->count()) : Json(nullptr);
}

Json json_of(const std::optional<NodeReport::Watchdog>& watchdog) {
  if (!watchdog) return nullptr;
  return {{"armed", watchdog->armed},
          {"counts", watchdog->counts},
          {"device", watchdog->device},
          {"problem", watchdog->problem},
          {"wait_ms", watchdog->wait.count()}};
}

Json json_of(const std::vector<NodeReport::Storage>& storages) {
  Json json = Json::array();
  for (const auto& storage : storages) {
    json.push_back({{"name", storage.name},
                    {"lost", storage.lost},
                    {"problem", storage.problem},
                    {"unseen", storage.unseen}});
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
                       {"reading", name_of(device.reading)},
                       {"calibrated", device.calibrated},
                       {"took_ms", device.took.count()},
                       {"unreached_by", device.unreached_by}});
  }
  const bool known = node.capacity.memory != 0;
  return {
      {"name", node.name},
      {"id", node.id.value},
      {"state", node.state},
      {"reason", node.reason},
      {"role", node.role == NodeRole::backup ? "backup" : "worker"},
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
      {"cpu_pool", node.cpu_pool.empty() ? Json(nullptr) : Json(node.cpu_pool)},
      {"fenceable", node.fenceable},
      {"quarantined", node.quarantined},
      {"votes", json_of(node.votes)},
      {"watchdog", json_of(node.watchdog)},
      {"storages", json_of(node.storages)},
      {"version", node.version.empty() ? Json(nullptr) : Json(node.version)},
      {"feature_level", node.feature_level == 0 ? Json(nullptr) : Json(node.feature_level)},
      {"restart_brake", node.restart_brake}};
}

Json json_of(const std::optional<DowntimeReport>& downtime) {
  if (!downtime) return nullptr;
  return {{"detected", downtime->detected.count()},
          {"agreed", downtime->agreed.count()},
          {"fenced", downtime->fenced.count()},
          {"started", downtime->started.count()},
          {"total", downtime->total().count()}};
}

Json json_of(const std::optional<StartErrorReport>& failed) {
  if (!failed) return nullptr;
  return {{"code", std::string(name_of(failed->error))},
          {"class", std::string(name_of(class_of(failed->error)))},
          {"node", failed->node},
          {"message", failed->message},
          {"at", rfc3339(failed->at)}};
}

Json json_of(const std::optional<StartBlockedReport>& blocked) {
  if (!blocked) return nullptr;
  return {{"error", json_of(std::optional(blocked->cause))},
          {"since", rfc3339(blocked->since)},
          {"attempts", blocked->attempts}};
}

Json json_of(const std::optional<HoldReport>& hold) {
  if (!hold) return nullptr;
  return {{"cause", code_of(hold->cause)}, {"node", hold->node}, {"since", rfc3339(hold->since)}};
}

Json json_of(const VmReport& vm) {
  return {{"name", vm.name},
          {"uuid", vm.uuid},
          {"desired", name_of(vm.desired)},
          {"declared", vm.declared ? Json(name_of(*vm.declared)) : Json(nullptr)},
          {"state", vm.state},
          {"node", vm.node.empty() ? Json(nullptr) : Json(vm.node)},
          {"health", vm.health},
          {"priority", vm.priority},
          {"memory", vm.size.memory},
          {"vcpus", vm.size.vcpus},
          {"preemptible", vm.preemptible},
          {"group", vm.group.empty() ? Json(nullptr) : Json(vm.group)},
          {"reason", vm.reason},
          {"rto_ms", ms_or_null(vm.rto)},
          {"downtime_ms", json_of(vm.downtime)},
          {"measured_downtime_ms", ms_or_null(vm.measured_downtime)},
          {"start_blocked", json_of(vm.start_blocked)},
          {"hold", json_of(vm.hold)},
          {"copied", vm.copied ? Json{{"percent", vm.copied->percent}, {"left", vm.copied->left}}
                               : Json(nullptr)}};
}

Json json_of(const UndeclaredReport& vm) {
  return {{"name", vm.name},
          {"uuid", vm.uuid},
          {"node", vm.node},
          {"memory", vm.size.memory},
          {"vcpus", vm.size.vcpus},
          {"os", vm.os.empty() ? Json(nullptr) : Json(vm.os)}};
}

Json word_or_null(const std::string& word) {
  return word.empty() ? Json(nullptr) : Json(word);
}

Json json_of(const LimitReport& limit) {
  const LimitNames names = names_of(limit.cause);
  return {{"code", names.code},
          {"cause", names.cause},
          {"down", limit.down},
          {"node", word_or_null(limit.node)},
          {"message", limit.message}};
}

Json json_of(const std::optional<ReserveReport>& reserve) {
  if (!reserve) return nullptr;
  Json blocking = Json::array();
  for (const auto& one : reserve->blocking) {
    blocking.push_back({{"down", one.down}, {"vm", word_or_null(one.vm)}});
  }
  return {{"required", reserve->required},
          {"tolerated", reserve->tolerated},
          {"at_least", reserve->at_least},
          {"ok", reserve->ok},
          {"proof", reserve->proof},
          {"limit", json_of(reserve->limit)},
          {"capacity",
           {{"tolerated", reserve->capacity.tolerated},
            {"at_least", reserve->capacity.at_least},
            {"ok", reserve->capacity.ok}}},
          {"blocking", blocking},
          {"remedy", word_or_null(reserve->remedy)}};
}

// Its name; the UUID of one that is gone; empty: the event is of no VM.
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
  return {{"sequence", event.sequence},
          {"at", rfc3339(event.at)},
          {"at_ms", event.at.ms},
          {"kind", name_of(event.kind)},
          {"node", word_or_null(node_of(event, state))},
          {"vm", word_or_null(vm_of(event, state))},
          {"text", event.text},
          {"by", word_or_null(event.by)}};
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

Json json_of(const ClusterState& state, const FailoverRecord& record) {
  Json lost = Json::array();
  for (const auto& [node, at] : record.fenced) {
    const auto proof = record.proof.find(node);
    const auto cut_off = record.cut_off.find(node);
    const auto found_off = record.found_off.find(node);
    const bool early = found_off != record.found_off.end();
    lost.push_back({{"node", node_name(state, node)},
                    {"fenced_ms", phase(record, at)},
                    {"proof", proof == record.proof.end() ? "" : proof->second},
                    {"found_off_ms", early ? phase(record, found_off->second) : Json(nullptr)},
                    {"cut_off", cut_off == record.cut_off.end() ? "" : cut_off->second}});
  }
  Json vms = Json::array();
  for (const auto& [id, vm] : record.vms) {
    vms.push_back({{"vm", record.names.at(id)},
                   {"from", node_name(state, vm.from.node)},
                   {"to", vm.to ? Json(node_name(state, *vm.to)) : Json(nullptr)},
                   {"planned_ms", phase(record, vm.planned)},
                   {"active_ms", phase(record, vm.active)},
                   {"create_returned_ms", phase(record, vm.create_returned)},
                   {"agent_ms", phase(record, vm.agent)}});
  }
  return {{"id", record.id},
          {"epoch", record.epoch.value},
          {"ring_at", rfc3339(record.ring)},
          {"ring_at_ms", record.ring.ms},
          {"coordinator", node_name(state, record.coordinator)},
          {"done", record.done},
          {"lost", lost},
          {"vms", vms},
          {"phases_ms", phases_json(record)}};
}

}  // namespace

std::string rfc3339(ClusterTime time) {
  const auto seconds = static_cast<std::time_t>(time.ms / 1000);
  std::tm parts{};
  gmtime_r(&seconds, &parts);
  char text[40];
  const std::size_t size = std::strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", &parts);
  const std::string ms = std::to_string(1000 + time.ms % 1000);  // three digits behind the 1
  return std::string(text, size) + "." + ms.substr(1) + "Z";
}

const char* name_of(EventKind kind) {
  static constexpr const char* kNames[] = {
      "founded",        "activated",    "node_joined",   "node_lost",    "node_left",
      "node_unmanaged", "node_demoted", "fence_started", "fence_failed", "node_dead",
      "power_on",       "vm_starting",  "vm_running",    "vm_stopping",  "vm_stopped",
      "vm_failed",      "vm_guest_off", "vm_unexpected", "vm_duplicate", "agent_answers",
      "configuration",  "order",        "fence_device",  "alarm",        "failover_done",
      "vm_unhealthy",   "vm_healthy",   "vm_rebooted",   "vm_moving",    "vm_moved",
      "vm_not_moved",   "watchdog",     "vm_evidence",   "storage",      "vm_held"};
  static_assert(sizeof kNames / sizeof *kNames ==
                static_cast<std::size_t>(enum_last(EventKind{})) + 1);
  return kNames[static_cast<std::size_t>(kind)];
}

std::string to_json(const StatusReport& report) {
  Json cluster{
      {"name", report.name},
      {"uuid", report.founded ? Json(report.uuid) : Json(nullptr)},
      {"founded", report.founded},
      {"quorate", report.quorate},
      {"active", report.active},
      {"epoch", report.epoch},
      {"coordinator", report.coordinator.empty() ? Json(nullptr) : Json(report.coordinator)},
      {"members", report.members},
      {"armed", report.armed},
      {"wait_for_all", report.wait_for_all},
      {"reserve", json_of(report.reserve)},
      {"waiting", report.waiting},
      {"config_version", report.config_version},
      {"feature_level", report.feature_level},
      {"time", rfc3339(report.time)}};
  Json nodes = Json::array();
  for (const NodeReport& node : report.nodes) nodes.push_back(json_of(node));
  Json vms = Json::array();
  for (const VmReport& vm : report.vms) vms.push_back(json_of(vm));
  Json operations = Json::array();
  for (const OperationReport& operation : report.operations) {
    operations.push_back({{"id", operation.id},
                          {"kind", operation.kind},
                          {"vm", operation.vm.empty() ? Json(nullptr) : Json(operation.vm)},
                          {"node", operation.node},
                          {"executor", operation.executor},
                          {"since", rfc3339(operation.since)},
                          {"unknown", operation.unknown},
                          {"cause", operation.cause}});
  }
  Json undeclared = Json::array();
  for (const UndeclaredReport& vm : report.undeclared) undeclared.push_back(json_of(vm));
  return dump({{"cluster", cluster},
               {"alarms", report.alarms},
               {"nodes", nodes},
               {"vms", vms},
               {"operations", operations},
               {"undeclared", undeclared},
               {"coverage",
                {{"active", report.coverage.active},
                 {"recovered", report.coverage.recovered},
                 {"checked", report.coverage.checked},
                 {"placed", report.coverage.placed}}}});
}

std::string to_json(const ExplainReport& report) {
  Json nodes = Json::array();
  for (const auto& candidate : report.nodes) {
    nodes.push_back({{"node", candidate.node},
                     {"fits", candidate.fits},
                     {"reason", candidate.reason},
                     {"start_error", json_of(candidate.start_error)}});
  }
  Json history = Json::array();
  for (const HistoryEvent& event : report.history) history.push_back(json_of(event, nullptr));
  return dump({{"vm", json_of(report.vm)},
               {"why", report.why},
               {"nodes", nodes},
               {"history", history}});
}

std::string to_json(const ReserveReport& report) { return dump(json_of(std::optional(report))); }

std::string to_json(const ForecastReport& report) {
  Json actions = Json::array();
  for (const auto& action : report.actions) {
    actions.push_back({{"vm", action.vm},
                       {"action", action.action},
                       {"from", word_or_null(action.from)},
                       {"to", word_or_null(action.to)}});
  }
  Json assumed = Json::array();
  for (const auto& place : report.assumed) {
    assumed.push_back({{"vm", place.vm}, {"node", place.node}});
  }
  Json unplaced = Json::array();
  for (const auto& vm : report.unplaced) {
    Json reasons = Json::array();
    for (const auto& node : vm.reasons) {
      reasons.push_back({{"node", node.node}, {"reason", node.reason}});
    }
    unplaced.push_back({{"vm", vm.vm},
                        {"guaranteed", vm.guaranteed},
                        {"reason", word_or_null(vm.reason)},
                        {"reasons", std::move(reasons)}});
  }
  Json staying = Json::array();
  for (const auto& vm : report.staying) {
    staying.push_back({{"vm", vm.vm}, {"node", vm.node}, {"reason", vm.reason}});
  }
  Json unrecovered = Json::array();
  for (const auto& place : report.unrecovered) {
    unrecovered.push_back({{"vm", place.vm}, {"node", place.node}});
  }
  return dump({{"feasible", report.feasible},
               {"blocked_by", report.blocked_by ? json_of(*report.blocked_by) : Json(nullptr)},
               {"unrecovered", std::move(unrecovered)},
               {"actions", std::move(actions)},
               {"unplaced", std::move(unplaced)},
               {"staying", std::move(staying)},
               {"degraded", report.degraded},
               {"assumed", std::move(assumed)},
               {"reserve", json_of(report.reserve)},
               {"reserve_before", json_of(report.reserve_before)},
               {"drain_refused", word_or_null(report.drain_refused)}});
}

std::string to_json(const RebalanceReport& report) {
  Json moves = Json::array();
  for (const auto& move : report.moves) {
    moves.push_back(
        {{"vm", move.vm}, {"from", move.from}, {"to", move.to}, {"reason", move.reason}});
  }
  return dump({{"hindered", word_or_null(report.hindered)},
               {"moves", std::move(moves)},
               {"spread_before", report.spread_before / 1e6},
               {"spread_after", report.spread_after / 1e6}});
}

HistoryLine history_line(const ClusterState& state, const HistoryEvent& event) {
  return {event.sequence, event.at, vm_of(event, &state), node_of(event, &state),
          dump(json_of(event, &state))};
}

std::vector<HistoryLine> history_lines(const ClusterState& state, const GetHistory& wanted) {
  std::vector<HistoryLine> lines;
  // True: there are enough.
  const auto take = [&](const auto& entry) {
    const HistoryEvent& event = entry.second;
    const bool matches = (!wanted.since || event.at >= *wanted.since) &&
                         (!wanted.until || event.at <= *wanted.until) &&
                         (wanted.vm.empty() || vm_of(event, &state) == wanted.vm) &&
                         (wanted.node.empty() || node_of(event, &state) == wanted.node);
    if (matches) lines.push_back(history_line(state, event));
    return lines.size() > wanted.most();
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
  const std::size_t count = std::min<std::size_t>(all, wanted.most());
  const std::size_t first = wanted.newest == 0 ? 0 : all - count;
  std::string text = R"({"events":[)";
  for (std::size_t i = first; i < first + count; ++i) {
    if (i != first) text += ',';
    text += i < old.size() ? old[i].json : recent[i - old.size()].json;
  }
  return text + (all > count ? R"(],"more":true})" : R"(],"more":false})");
}

std::string evidence_json(const ClusterState& state, const VmId& vm, NodeId here,
                          const std::vector<KeptEvidence>& kept) {
  Json evidence = Json::array();
  for (const KeptEvidence& one : kept) {
    Json files = Json::array();
    for (const auto& file : one.files) {
      files.push_back(
          {{"name", file.name}, {"bytes", file.size}, {"path", word_or_null(file.path)}});
    }
    evidence.push_back({{"name", one.name}, {"verdict", one.verdict}, {"files", files}});
  }
  Json elsewhere = Json::array();
  for (const auto& [sequence, event] : state.history) {
    if (event.kind != EventKind::vm_evidence || event.vm != vm || event.node == here) continue;
    elsewhere.push_back(json_of(event, &state));
  }
  return dump({{"evidence", evidence}, {"elsewhere", elsewhere}});
}

std::string failovers_json(const ClusterState& state, std::optional<std::uint64_t> id,
                           Duration detection) {
  Json failovers = Json::array();
  for (const auto& [number, record] : state.failovers) {
    if (id && *id != number) continue;
    failovers.push_back(json_of(state, record));
  }
  return dump({{"failovers", failovers},
               {"detection_ms",
                detection == Duration(0) ? Json(nullptr) : Json(detection.count())}});
}

}  // namespace clusterd
