#include "clusterd/engine/cluster/membership/apply_satellites.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "clusterd/engine/cluster/fencing/absent_nodes.h"
#include "clusterd/engine/cluster/membership/apply_view.h"
#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/satellites.h"

namespace clusterd {
namespace {

bool is_from_synced_voter(const ApplyContext& entry) {
  const Member* member = synced_voter(entry.state, entry.sender);
  return member != nullptr && member->incarnation == entry.message.incarnation;
}

// No node becomes lost by these changes, so no failover begins.
void follow_view_change(ClusterState& state, const ActiveView& before) {
  static_cast<void>(classify_absent_nodes(state, before, /*cold_start=*/false));
}

MemberPhase first_phase(const ClusterState& state, const AttachSatellite& body) {
  if (body.unwritable) return MemberPhase::unwritable;
  return body.feature_level < state.feature_level ? MemberPhase::joining : MemberPhase::synced;
}

// The relay has just received a message of the satellite, which outdates its own report.
void note_response(SatelliteTable& table, NodeId relay, NodeId satellite) {
  table.nodes.at(satellite).suspect = false;
  const auto report = table.reports.find(relay);
  if (report == table.reports.end()) return;
  report->second.responding.insert(satellite);
  report->second.silent.erase(satellite);
}

}  // namespace

std::optional<Notice> listing_problem(const ClusterState& state, NodeId id,
                                      const SatelliteListing& listing) {
  if (auto blocker = upgrade_blocker(state, kSatelliteLevel)) return blocker;
  if (state.nodes.contains(id)) return notice::satellite_id_in_use(id.value, node_name(state, id));
  const bool is_taken = std::ranges::any_of(state.nodes, [&](const auto& node) {
    return node.second.name == listing.name || node.second.listed_name == listing.name;
  });
  if (is_taken) return notice::satellite_name_in_use();
  if (state.view.votes.size() < 3 || state.view.device_votes != 0) {
    return notice::satellite_needs_voters();
  }
  if (state.nodes.size() >= limits::kNodes) return notice::satellite_limit_reached(limits::kNodes);
  if (!state.sites.plans.empty()) return notice::satellite_with_recovery_plans();
  return std::nullopt;
}

const Attachment* current_attachment(const ClusterState& state, NodeId id) {
  if (!state.view.satellites.contains(id)) return nullptr;
  return &state.satellites.nodes.at(id).attachment;
}

std::optional<Notice> check_relayed(const ClusterState& state, NodeId relay,
                                    const Message& message) {
  const NodeId id = message.relayed->node;
  const Attachment* attachment = current_attachment(state, id);
  if (attachment == nullptr || attachment->id != message.relayed->attachment ||
      attachment->relay != relay || state.view.member(id).incarnation != message.incarnation) {
    return notice::attachment_outdated(node_name(state, id));
  }
  const auto* command = std::get_if<NodeCommandEntry>(&message.body);
  if (properties_of(message.body).authors != Authors::all_nodes ||
      (command != nullptr && command->host.node != id)) {
    return notice::message_not_for_satellites(node_name(state, id));
  }
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const AddSatellites& body) {
  ClusterState& state = entry.state;
  if (!is_from_synced_voter(entry)) return notice::sender_not_synced();
  std::optional<Notice> problem;
  bool has_added = false;
  for (const auto& [id, listing] : body.satellites) {
    if (is_satellite(state, id)) continue;  // another voter was faster
    if (const auto reason = listing_problem(state, id, listing)) {
      problem = notice::satellite_not_added(listing.name, *reason);
      continue;
    }
    state.satellites.nodes[id].addresses = listing.addresses;
    NodeState& node = state.nodes[id];
    node.name = listing.name;
    node.expected_until = state.time + kNewNodeGrace;
    record(state, EventKind::node_joined, id, std::nullopt, notice::satellite_added(listing.name));
    has_added = true;
  }
  if (!has_added) return problem;
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const AttachSatellite& body) {
  ClusterState& state = entry.state;
  const NodeId id = body.node;
  if (!is_from_synced_voter(entry)) return notice::sender_not_synced();
  if (!is_satellite(state, id)) return notice::satellite_unknown(id.value);
  SatelliteState& satellite = state.satellites.nodes.at(id);
  const NodeState& node = state.nodes.at(id);
  if (body.previous != satellite.attachment.id) return notice::attachment_outdated(node.name);
  // Two machines with one node id would otherwise displace each other without end.
  const Member* attached = member_of(state, id);
  if (attached != nullptr && attached->machine == node.machine && body.machine != node.machine) {
    return notice::satellite_id_in_use(id.value, node.name);
  }

  const ActiveView before = state.view;
  satellite.attachment = {state.position.chain, entry.id.index, entry.sender,
                          entry.message.incarnation};
  satellite.feature_level = body.feature_level;
  note_response(state.satellites, entry.sender, id);
  state.view.daemon_down.erase(id);
  Member& member = state.view.satellites[id];
  member = {body.boot, body.incarnation,  body.machine, first_phase(state, body),
            false,     body.feature_level};
  const bool has_booted = node.boot != body.boot;
  admit_member(entry, id, member, before, std::exchange(satellite.may_be_booting, false));
  if (has_booted) note_booted(state, {id});
  follow_view_change(state, before);
  demand_durable(state);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const DetachSatellite& body) {
  ClusterState& state = entry.state;
  if (!is_from_synced_voter(entry)) return notice::sender_not_synced();
  const Attachment* attachment = current_attachment(state, body.node);
  if (attachment == nullptr || attachment->id != body.attachment) {
    return notice::attachment_outdated(node_name(state, body.node));
  }
  const ActiveView before = state.view;
  state.view.satellites.erase(body.node);
  state.view.daemon_down.insert(body.node);
  follow_view_change(state, before);
  return std::nullopt;
}

std::optional<Notice> on(ApplyContext& entry, const ReportSatellites& body) {
  if (!is_from_synced_voter(entry)) return notice::sender_not_synced();
  if (auto blocker = upgrade_blocker(entry.state, kSatelliteLevel)) return blocker;
  entry.state.satellites.reports[entry.sender] = body;
  follow_satellite_reports(entry.state);
  return std::nullopt;
}

// One response suffices to end a suspicion, but only all synced voters together can begin one.
void follow_satellite_reports(ClusterState& state) {
  std::vector<const ReportSatellites*> reports;
  bool is_complete = true;
  for (const auto& [id, member] : state.view.voters) {
    if (member.phase != MemberPhase::synced) continue;
    const auto report = state.satellites.reports.find(id);
    is_complete = is_complete && report != state.satellites.reports.end();
    if (report != state.satellites.reports.end()) reports.push_back(&report->second);
  }
  FlatSet<NodeId> returned;
  FlatSet<NodeId> silent;
  for (auto& entry : state.satellites.nodes) {
    const NodeId id = entry.first;
    const auto receives = [id](const ReportSatellites* one) {
      return one->responding.contains(id);
    };
    const auto has_timed_out = [id](const ReportSatellites* one) {
      return one->silent.contains(id);
    };
    const bool is_present = member_of(state, id) != nullptr || state.view.daemon_down.contains(id);
    if (std::ranges::any_of(reports, receives)) {
      entry.second.suspect = false;
      if (!is_present) returned.insert(id);
    } else if (is_complete) {
      entry.second.suspect = true;
      if (is_present && std::ranges::all_of(reports, has_timed_out)) silent.insert(id);
    }
  }
  if (!returned.empty()) {
    const ActiveView before = state.view;
    state.view.daemon_down.insert(returned.begin(), returned.end());
    note_booted(state, returned);
    follow_view_change(state, before);
  }
  if (!silent.empty()) remove_satellites(state, silent);
}

}  // namespace clusterd
