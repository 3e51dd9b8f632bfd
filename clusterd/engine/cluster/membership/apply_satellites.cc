#include "clusterd/engine/cluster/membership/apply_satellites.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "clusterd/engine/cluster/fencing/absent_nodes.h"
#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/cluster/membership/apply_view.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/kernel/node_names.h"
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

// The ports of a switch return one after the other. When that lifts the limit of silent satellites,
// the last of them must not be fenced at once (R41).
void end_suspicion(ClusterState& state, NodeId id) {
  if (!state.satellites.nodes.at(id).suspect) return;
  if (satellite_loss_blocker(state)) restart_startup_wait(state);
  state.satellites.nodes.at(id).suspect = false;
}

// The relay has just received a message of the satellite, which outdates its own report.
void note_response(ClusterState& state, NodeId relay, NodeId satellite) {
  end_suspicion(state, satellite);
  SatelliteTable& table = state.satellites;
  const auto report = table.reports.find(relay);
  if (report == table.reports.end()) return;
  report->second.responding.insert(satellite);
  report->second.silent.erase(satellite);
}

bool is_member_or_responding(const ClusterState& state, NodeId id) {
  return member_of(state, id) != nullptr || state.view.daemon_down.contains(id);
}

// Returns whether a known node has left the cluster, and so may return as a satellite. An untrusted
// state may predate its death. Such a state is accepted only after the satellite has reported.
bool may_return_as_satellite(const ClusterState& state, NodeId id, const std::string& name) {
  const NodeState& node = state.nodes.at(id);
  if (listed_name(node) != name || state.view.votes.contains(id)) return false;
  if (is_member_or_responding(state, id)) return false;
  return !state.is_accepted() || node.boot == BootId{} || counts_as_dead(state, node);
}

void add_satellite(ClusterState& state, NodeId id, const SatelliteListing& listing) {
  SatelliteTable& table = state.satellites;
  SatelliteState& satellite = table.nodes[id];
  satellite.addresses = listing.addresses;
  const bool is_new = !state.nodes.contains(id);
  NodeState& node = state.nodes[id];
  if (is_new) {
    node.name = listing.name;
    node.expected_until = state.time + kNewNodeGrace;
  } else {
    // No request from before the removal can name this attachment (R16).
    satellite.attachment.id = state.position.chain;
    node.watchdog.reset();
    node.facts.votes = {};
  }
  table.removed.erase(id);
  for (auto& [voter, report] : table.reports) {
    report.responding.erase(id);
    report.silent.erase(id);
    report.unlisted.erase(id);
  }
  record(state, EventKind::node_joined, id, std::nullopt, notice::satellite_added(listing.name));
}

// The NodeState remains, as for a voter. It reserves the id and the name, and has the dead boots.
void remove_unlisted(ClusterState& state, const FlatSet<NodeId>& candidates) {
  for (const NodeId id : candidates) {
    if (!is_removable_satellite(state, id)) continue;
    state.satellites.nodes.erase(id);
    if (!state.view.votes.contains(id)) state.satellites.removed.insert(id);
    record(state, EventKind::node_left, id, std::nullopt,
           notice::satellite_removed(node_name(state, id)));
    demand_durable(state);
  }
}

}  // namespace

std::optional<Notice> listing_problem(const ClusterState& state, NodeId id,
                                      const SatelliteListing& listing) {
  if (auto blocker = upgrade_blocker(state, kSatelliteLevel)) return blocker;
  const bool is_new = !state.nodes.contains(id);
  if (!is_new && !may_return_as_satellite(state, id, listing.name)) {
    return notice::satellite_id_in_use(id.value, node_name(state, id));
  }
  const bool is_taken = std::ranges::any_of(state.nodes, [&](const auto& node) {
    return node.first != id &&
           (node.second.name == listing.name || node.second.listed_name == listing.name);
  });
  if (is_taken) return notice::satellite_name_in_use();
  if (state.view.votes.size() < 3 || state.view.device_votes != 0) {
    return notice::satellite_needs_voters();
  }
  if (is_new && state.nodes.size() >= limits::kNodes) {
    return notice::satellite_limit_reached(limits::kNodes);
  }
  if (!state.sites.plans.empty()) return notice::satellite_with_recovery_plans();
  const NodeDeclaration* declaration = is_new ? nullptr : node_declaration(state, id);
  if (declaration != nullptr && declaration->mirroring) {
    return notice::satellite_cannot_mirror(listing.name);
  }
  return std::nullopt;
}

bool is_removable_satellite(const ClusterState& state, NodeId id) {
  if (!is_satellite(state, id) || !state.is_accepted()) return false;
  if (!counts_as_dead(state, state.nodes.at(id))) return false;
  if (is_member_or_responding(state, id) || sign_of_life(state, id)) return false;
  return std::ranges::all_of(state.view.voters, [&](const auto& voter) {
    if (voter.second.phase != MemberPhase::synced) return true;
    const auto report = state.satellites.reports.find(voter.first);
    return report != state.satellites.reports.end() && report->second.unlisted.contains(id);
  });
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
    add_satellite(state, id, listing);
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
  note_response(state, entry.sender, id);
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
  remove_unlisted(entry.state, body.unlisted);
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
    const bool is_present = is_member_or_responding(state, id);
    if (std::ranges::any_of(reports, receives)) {
      end_suspicion(state, id);
      if (!is_present) returned.insert(id);
    } else if (is_complete) {
      if (!std::exchange(entry.second.suspect, true)) entry.second.suspect_since = state.time;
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
