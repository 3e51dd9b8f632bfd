// DigestChecker compares the members' replicas by the state digests in their acknowledgements
// (R29). A replica that differs stops acting, is demoted, and restarts with the state of the
// others.
#pragma once

#include <map>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class DigestChecker {
 public:
  // Call this right after each entry was applied.
  void on_applied(StepContext& context);
  // Takes an acknowledgement of the current epoch from a current member.
  void on(StepContext& context, NodeId sender, const Ack& ack);
  // On a satellite: takes the latest digest of its relay.
  void on_relay_digest(StepContext& context, const Ack& ack);
  void on_view_change() { reported_.clear(); }
  void on_state_replaced() { latest_.reset(); }
  // Ends a diverged daemon. It first waits for a Demote, which records the event in the history.
  void exit_if_diverged(StepContext& context) const;

  // Returns `ack` with the latest digest of this replica.
  [[nodiscard]] Ack with_digest(Ack ack) const;
  [[nodiscard]] bool has_diverged() const { return diverged_at_.has_value(); }

  CLUSTERD_FIELDS(s.latest_, s.reported_, s.diverged_at_);

 private:
  std::optional<std::pair<LogIndex, Digest>> latest_;
  std::map<LogIndex, FlatMap<NodeId, Digest>> reported_;
  std::optional<Instant> diverged_at_;
};

}  // namespace clusterd
