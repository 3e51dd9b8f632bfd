// AckTracker sends and collects acknowledgements. Operations and client replies wait until every
// synced member has acknowledged their entry (R1, R11). It therefore also demotes a member that is
// too slow, which ends the wait for that member (R13).
#pragma once

#include <deque>
#include <utility>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class AckTracker {
 public:
  AckTracker() = default;
  explicit AckTracker(Instant started) : timeouts_from_(started), last_drained_(started) {}

  // Call this right after each entry was applied.
  void on_applied(StepContext& context, const Body& body);
  // Records an acknowledgement of the current epoch from a current member. Returns whether it was
  // the last one that was missing for some entry.
  [[nodiscard]] bool on(StepContext& context, NodeId sender, const Ack& ack);
  // Forgets all acknowledgements. They are valid only within one view and epoch.
  void reset();
  void on_state_replaced(StepContext& context);
  // Call this whenever the inputs are drained, before the deadline is reset. If this daemon was
  // stalled, it restarts the timeouts of the other members (R14).
  void on_drained(StepContext& context);

  // Sends `current`, which describes the local replica, if another member may be waiting for it.
  // `sync_requested` is the index up to which an fsync of the log has been requested.
  void acknowledge(StepContext& context, const Ack& current, LogIndex sync_requested);
  void demote_laggards(StepContext& context);

  // These return whether each of `members` has applied, or written to disk, the log up to `index`.
  [[nodiscard]] bool all_applied(const std::vector<NodeId>& members, LogIndex index) const;
  [[nodiscard]] bool all_durable(const std::vector<NodeId>& members, LogIndex index) const;
  // Returns the greatest indexes for which these two hold. Precondition: `members` is not empty.
  [[nodiscard]] Ack least(const std::vector<NodeId>& members) const;
  // Returns the newest entry for whose acknowledgements an effect or a reply may wait.
  [[nodiscard]] LogIndex last_awaited() const { return last_awaited_; }

  CLUSTERD_FIELDS(s.acks_, s.last_sent_, s.last_awaited_, s.pending_applied_, s.pending_durable_,
                  s.timeouts_from_, s.last_drained_);

 private:
  // Entries that not all members have acknowledged, each with the start of its ack_timeout.
  using Pending = std::deque<std::pair<LogIndex, Instant>>;

  FlatMap<NodeId, Ack> acks_;
  Ack last_sent_;
  LogIndex last_awaited_;
  Pending pending_applied_;
  Pending pending_durable_;
  Instant timeouts_from_;
  Instant last_drained_;
};

}  // namespace clusterd
