// SatelliteMonitor runs on each voter. It adds the satellites of the voter's list to the state,
// reports which of them respond and which it no longer lists, and ends the attachments that have
// lost their link (R40 to R42).
#pragma once

#include <optional>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class SatelliteMonitor {
 public:
  void on(const SatellitesListed& event);
  void on(const SatellitesProbed& event) { probed_ = event; }
  void on(const SatellitesConnected& event);
  // Restarts the timeouts, because the fault that has changed the ring may have been this voter's.
  void on_view_change() { silent_since_.clear(); }
  void reconcile(StepContext& context);

  // Returns whether the state is untrusted and lacks a satellite of the list. The voter then
  // withholds its inventory, so that the state cannot be accepted without that satellite (R42).
  [[nodiscard]] bool withholds_inventory(const ClusterState& state) const;
  // Returns why the list forbids a request to create a cluster or to accept its state, or nullopt.
  [[nodiscard]] std::optional<Notice> request_blocker(const ClusterState& state,
                                                      const ControlRequest& request) const;
  // Returns an alarm for each entry of the list that cannot be added, or differs from the state.
  [[nodiscard]] std::vector<Notice> alarms(const ClusterState& state) const;

  CLUSTERD_FIELDS(s.listed_, s.problems_logged_, s.requested_, s.probed_, s.silent_since_,
                  s.connected_, s.orphaned_since_);

 private:
  void add_listed(StepContext& context);
  void request_probes(StepContext& context);
  void report(StepContext& context);
  [[nodiscard]] FlatSet<NodeId> unlisted(const StepContext& context) const;
  [[nodiscard]] bool has_timed_out(StepContext& context, NodeId id);
  void end_attachments(StepContext& context);

  SatelliteList listed_;
  FlatSet<NodeId> problems_logged_;  // listed satellites that cannot be added
  ProbeSatellites requested_;
  std::optional<SatellitesProbed> probed_;
  FlatMap<NodeId, std::optional<Instant>> silent_since_;  // nullopt: for kSatelliteTimeout
  FlatSet<NodeId> connected_;
  FlatMap<AttachmentId, Instant> orphaned_since_;  // their relay is no longer a synced voter
};

}  // namespace clusterd
