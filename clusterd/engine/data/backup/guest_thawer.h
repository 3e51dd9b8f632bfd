// GuestThawer ensures that no backup leaves a guest of this node frozen (D3). It acts on the freeze
// intents of the local replica, and needs neither quorum nor a view: a thaw is always safe.
#pragma once

#include <functional>
#include <map>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class GuestThawer {
 public:
  // Returns whether a ThawGuest is unanswered. Its reply must not be taken for that of a new job.
  [[nodiscard]] bool is_thawing(const VmId& vm) const;
  // Returns whether no ThawGuest is unanswered.
  [[nodiscard]] bool is_idle() const;
  // Records that a job with a freeze intent begins, so that its GuestThawed counts as evidence.
  void on_job_begun(const VmId& vm, const OpId& job) { guests_[vm] = Guest{job}; }
  // Records that a job ends before it has begun, so that it has not frozen the guest.
  void on_job_skipped(const VmId& vm, const OpId& job);
  void on(StepContext& context, const GuestThawed& event);

  // Thaws guests and reports the evidence. `may_freeze` returns whether a job of this daemon has
  // frozen the VM or may still do so; that job thaws it. Takes O(intents).
  void reconcile(StepContext& context, const std::function<bool(const VmId&)>& may_freeze);

  CLUSTERD_FIELDS(s.guests_);

 private:
  struct Guest {
    OpId job;  // of the intent
    bool thawed = false;
    bool requested = false;  // a ThawGuest is unanswered
    std::uint32_t failures = 0;
    Instant next_try = {};

    CLUSTERD_FIELDS(s.job, s.thawed, s.requested, s.failures, s.next_try);
  };

  std::map<VmId, Guest> guests_;
};

}  // namespace clusterd
