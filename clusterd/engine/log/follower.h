// Follower gives a satellite what ViewProtocol and AckTracker give a voter: whether it follows the
// log, whether it has quorum, and which entries the voters have acknowledged (R40). It learns all
// of that from its relay.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class Follower {
 public:
  enum class Change : std::uint8_t {
    none,
    progressed,  // something that waits for acknowledgements or for quorum may continue
    attached,    // the satellite follows the log again; messages that it sent before may be lost
  };

  [[nodiscard]] Change on(StepContext& context, const RelayProgress& progress);
  void on(StepContext& context, const RelayLost& event);
  // Call this at the beginning of each step. It ends the quorum when that was not renewed in time.
  void advance_clock(Instant now) { view_.quorum.quorate = now < quorate_until_; }
  // Requests a step for the end of the quorum. Ends the daemon if operations or reports have waited
  // for too long for its disk, which has the log up to `durable`. A voter would be demoted (R13).
  void reconcile(StepContext& context, LogIndex durable);

  // Records that the entry at `index` has created hook files. They are durable when the entry is.
  void on_protected(LogIndex index) { protected_at_ = index; }
  // Returns whether the node may report VMs as absent. No start waits for a satellite's disk, so
  // this report must imply that the satellite protects the VM even after a power loss (R23).
  [[nodiscard]] bool may_report(LogIndex durable) const { return durable >= protected_at_; }

  [[nodiscard]] bool follows_log() const { return voters_.has_value(); }
  // Return whether every synced voter has applied, or written to disk, the log up to `index`.
  [[nodiscard]] bool is_stable(LogIndex index) const {
    return voters_ && voters_->applied >= index;
  }
  [[nodiscard]] bool is_durable(LogIndex index) const {
    return voters_ && voters_->durable >= index;
  }
  // Returns a membership of this node alone, or nullptr if it has never had a relay.
  [[nodiscard]] const ViewChanged* view() const { return view_.members.empty() ? nullptr : &view_; }

  CLUSTERD_FIELDS(s.voters_, s.quorate_until_, s.view_, s.protected_at_, s.awaited_,
                  s.reasons_logged_);

 private:
  std::optional<Ack> voters_;  // empty without a relay
  Instant quorate_until_;
  ViewChanged view_;
  LogIndex protected_at_;
  std::optional<std::pair<LogIndex, Instant>>
      awaited_;                           // an entry that is not durable, and since when
  std::set<std::string> reasons_logged_;  // the codes of RelayLost since the last attachment
};

}  // namespace clusterd
