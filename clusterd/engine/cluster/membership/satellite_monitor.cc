#include "clusterd/engine/cluster/membership/satellite_monitor.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/cluster/membership/apply_satellites.h"
#include "clusterd/engine/kernel/node_names.h"
#include "clusterd/notices/satellites.h"

namespace clusterd {
namespace {

// Precondition: the node is a satellite of the state.
bool matches_listing(const ClusterState& state, NodeId id, const SatelliteListing& listing) {
  return listing.name == listed_name(state.nodes.at(id)) &&
         listing.addresses == state.satellites.nodes.at(id).addresses;
}

std::vector<std::string> probed_addresses(const SatelliteList& listed, NodeId id,
                                          const SatelliteState& satellite) {
  std::vector<std::string> addresses = satellite.addresses;
  const auto listing = listed.find(id);
  if (listing == listed.end()) return addresses;
  for (const std::string& address : listing->second.addresses) {
    if (std::ranges::count(addresses, address) == 0) addresses.push_back(address);
  }
  return addresses;
}

}  // namespace

void SatelliteMonitor::on(const SatellitesListed& event) {
  listed_ = event.satellites;
  problems_logged_.clear();
}

// A new link is a response, of which the probes may not have reported yet.
void SatelliteMonitor::on(const SatellitesConnected& event) {
  for (const NodeId id : event.satellites) {
    if (!connected_.contains(id)) silent_since_.erase(id);
  }
  connected_ = event.satellites;
}

bool SatelliteMonitor::withholds_inventory(const ClusterState& state) const {
  const auto is_added = [&](const auto& listed) { return is_satellite(state, listed.first); };
  return !state.is_accepted() && !std::ranges::all_of(listed_, is_added);
}

std::optional<Notice> SatelliteMonitor::request_blocker(const ClusterState& state,
                                                        const ControlRequest& request) const {
  if (std::holds_alternative<InitCluster>(request) && !listed_.empty()) {
    return notice::bootstrap_satellites_listed();
  }
  if (!std::holds_alternative<RecoverCluster>(request) || state.is_accepted()) return std::nullopt;
  for (const auto& [id, listing] : listed_) {
    if (is_satellite(state, id)) continue;
    const auto problem = listing_problem(state, id, listing);
    if (problem) return notice::satellite_not_added(listing.name, *problem);
  }
  return std::nullopt;
}

std::vector<Notice> SatelliteMonitor::alarms(const ClusterState& state) const {
  std::vector<Notice> found;
  for (const auto& [id, listing] : listed_) {
    if (!is_satellite(state, id)) {
      const auto problem = listing_problem(state, id, listing);
      if (problem) found.push_back(notice::alarm_satellite_not_added(listing.name, *problem));
    } else if (!matches_listing(state, id, listing)) {
      found.push_back(notice::alarm_satellite_listing_differs(
          node_name(state, id), state.satellites.nodes.at(id).addresses, listing.name,
          listing.addresses));
    }
  }
  return found;
}

void SatelliteMonitor::reconcile(StepContext& context) {
  request_probes(context);
  if (!context.may_act()) return;
  add_listed(context);
  if (context.state().satellites.nodes.empty()) return;
  report(context);
  end_attachments(context);
  // A relay stops serving if its log does not advance, which a hung coordinator must not cause.
  constexpr Duration kLateTick{35000};
  const ClusterTime tick_due = context.state().time + kLateTick;
  if (context.cluster_now() < tick_due) return context.wake_at(tick_due);
  context.propose(Tick{});
}

void SatelliteMonitor::add_listed(StepContext& context) {
  AddSatellites missing;
  for (const auto& [id, listing] : listed_) {
    if (is_satellite(context.state(), id)) continue;
    const auto problem = listing_problem(context.state(), id, listing);
    if (!problem) {
      missing.satellites[id] = listing;
    } else if (problems_logged_.insert(id).second) {
      context.log(notice::satellite_not_added(listing.name, *problem));
    }
  }
  if (!missing.satellites.empty()) context.propose(std::move(missing));
}

// The list only adds addresses to those of the state, so that a damaged list silences no satellite.
// Nor does a change of its addresses, because a probe and its echo name the satellite.
void SatelliteMonitor::request_probes(StepContext& context) {
  const SatelliteTable& table = context.state().satellites;
  const auto is_same = [this](const auto& requested, const auto& wanted) {
    const auto& [id, satellite] = wanted;
    return requested.first == id && requested.second == probed_addresses(listed_, id, satellite);
  };
  if (requested_.barrier == table.barrier &&
      std::ranges::equal(requested_.addresses, table.nodes, is_same)) {
    return;
  }
  erase_if(silent_since_, [&](const auto& silent) { return !table.nodes.contains(silent.first); });
  requested_ = {{}, table.barrier};
  for (const auto& [id, satellite] : table.nodes) {
    requested_.addresses[id] = probed_addresses(listed_, id, satellite);
  }
  context.emit(ProbeSatellites(requested_));
}

void SatelliteMonitor::report(StepContext& context) {
  if (!probed_) return;
  const SatelliteTable& table = context.state().satellites;
  ReportSatellites current{{}, {}, probed_->barrier, unlisted(context)};
  for (const auto& [id, satellite] : table.nodes) {
    if (probed_->responding.contains(id)) {
      current.responding.insert(id);
      silent_since_.erase(id);
    } else if (has_timed_out(context, id)) {
      current.silent.insert(id);
    }
  }
  const auto logged = table.reports.find(context.self().node);
  // A death that is confirmed after the lists have changed alters no report.
  const bool removes = std::ranges::any_of(
      current.unlisted, [&](NodeId id) { return is_removable_satellite(context.state(), id); });
  if (removes || logged == table.reports.end() || logged->second != current) {
    context.propose(std::move(current));
  }
}

// A changed entry counts as missing, so a dead satellite is removed and then added in its new form.
FlatSet<NodeId> SatelliteMonitor::unlisted(const StepContext& context) const {
  const ClusterState& state = context.state();
  FlatSet<NodeId> missing;
  // Only the inventory proves that this daemon has read its list, which may be empty.
  if (!state.view.member(context.self().node).inventory_done) return missing;
  for (const auto& [id, satellite] : state.satellites.nodes) {
    const auto listing = listed_.find(id);
    if (listing == listed_.end() || !matches_listing(state, id, listing->second)) {
      missing.insert(id);
    }
  }
  return missing;
}

bool SatelliteMonitor::has_timed_out(StepContext& context, NodeId id) {
  constexpr Duration kStall{500};
  constexpr Duration kWait = kSatelliteTimeout - kSuspicionDelay;
  const Instant now = context.now();
  std::optional<Instant>& since = silent_since_.try_emplace(id, now).first->second;
  if (!since) return true;
  // A voter that has overslept the timeout may have missed responses (R14).
  if (now > *since + kWait + kStall) since = now;
  if (now < *since + kWait) {
    context.wake_at(*since + kWait);
    return false;
  }
  since.reset();
  return true;
}

// A satellite whose link or relay is gone gets time to attach again, so that it stays a member and
// its jobs continue. The replacement of the key closes every link.
void SatelliteMonitor::end_attachments(StepContext& context) {
  constexpr Duration kReattachTime{2000};
  const ClusterState& state = context.state();
  const FlatMap<AttachmentId, Instant> known = std::exchange(orphaned_since_, {});
  for (const auto& [id, member] : state.view.satellites) {
    const Attachment& attachment = *current_attachment(state, id);
    const Member* relay = synced_voter(state, attachment.relay);
    const bool has_relay = relay != nullptr && relay->incarnation == attachment.relay_incarnation;
    const bool is_orphaned =
        has_relay ? attachment.relay == context.self().node && !connected_.contains(id)
                  : context.is_coordinator();
    if (!is_orphaned) continue;
    const Instant since = known.contains(attachment.id) ? known.at(attachment.id) : context.now();
    orphaned_since_[attachment.id] = since;
    if (context.now() < since + kReattachTime) {
      context.wake_at(since + kReattachTime);
    } else {
      context.propose(DetachSatellite{id, attachment.id});
    }
  }
}

}  // namespace clusterd
