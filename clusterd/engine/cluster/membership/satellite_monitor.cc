#include "clusterd/engine/cluster/membership/satellite_monitor.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/cluster/membership/apply_satellites.h"
#include "clusterd/notices/satellites.h"

namespace clusterd {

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

// The probes follow the state and not the list, so that a damaged list silences no satellite.
void SatelliteMonitor::request_probes(StepContext& context) {
  const SatelliteTable& table = context.state().satellites;
  const auto is_same = [](const auto& requested, const auto& wanted) {
    return requested.first == wanted.first && requested.second == wanted.second.addresses;
  };
  if (requested_.barrier == table.barrier &&
      std::ranges::equal(requested_.addresses, table.nodes, is_same)) {
    return;
  }
  requested_ = {{}, table.barrier};
  for (const auto& [id, satellite] : table.nodes) requested_.addresses[id] = satellite.addresses;
  context.emit(ProbeSatellites(requested_));
}

void SatelliteMonitor::report(StepContext& context) {
  if (!probed_) return;
  const SatelliteTable& table = context.state().satellites;
  ReportSatellites current{{}, {}, probed_->barrier};
  for (const auto& [id, satellite] : table.nodes) {
    if (probed_->responding.contains(id)) {
      current.responding.insert(id);
      silent_since_.erase(id);
    } else if (has_timed_out(context, id)) {
      current.silent.insert(id);
    }
  }
  const auto logged = table.reports.find(context.self().node);
  if (logged == table.reports.end() || logged->second != current) {
    context.propose(std::move(current));
  }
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

// A satellite whose relay has left gets time to attach elsewhere, so that it stays a member.
void SatelliteMonitor::end_attachments(StepContext& context) {
  constexpr Duration kReattachTime{2000};
  const ClusterState& state = context.state();
  const FlatMap<AttachmentId, Instant> known = std::exchange(orphaned_since_, {});
  for (const auto& [id, member] : state.view.satellites) {
    const Attachment& attachment = *current_attachment(state, id);
    const Member* relay = synced_voter(state, attachment.relay);
    bool has_ended = attachment.relay == context.self().node && !connected_.contains(id);
    if (relay == nullptr || relay->incarnation != attachment.relay_incarnation) {
      if (!context.is_coordinator()) continue;
      const Instant since = known.contains(attachment.id) ? known.at(attachment.id) : context.now();
      orphaned_since_[attachment.id] = since;
      has_ended = context.now() >= since + kReattachTime;
      if (!has_ended) context.wake_at(since + kReattachTime);
    }
    if (has_ended) context.propose(DetachSatellite{id, attachment.id});
  }
}

}  // namespace clusterd
