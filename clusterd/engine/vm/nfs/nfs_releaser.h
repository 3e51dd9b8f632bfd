// NfsReleaser logs the NFS client owners of this node, chooses the kind of owner for its next boot,
// and has the owners of dead boots released (protocol rule R43).
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

// The users of a server begin a release one after the other, at this interval, until one has logged
// a result. So no release depends on the coordinator, or on any single node.
inline constexpr Duration kNfsReleaseStagger{300};

// The node-local part of R43. A new daemon needs none of its state.
class NfsReleaser {
 public:
  // Takes note of this host's mounts.
  void on(const ReportNfsClient& event) { observed_ = event; }
  // Takes note of a result, unless its release has ended meanwhile.
  void on(StepContext& context, const NfsOwnerReleased& event);
  // Emits what is due, and proposes what the log lacks.
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.usual_owner_, s.observed_, s.attempts_);

 private:
  struct Attempt {
    ReleaseNfsOwner request;
    std::optional<Instant> next;  // nullopt while it runs, and after a definite reply
    std::uint32_t failures = 0;
    std::optional<NfsOwnerReleased> result;

    CLUSTERD_FIELDS(s.request, s.next, s.failures, s.result);
  };

  void choose_owner(StepContext& context);
  void report_client(StepContext& context) const;
  void pursue(StepContext& context, const NfsRelease& release);

  std::optional<bool> usual_owner_;  // as last requested
  std::optional<ReportNfsClient> observed_;
  std::vector<Attempt> attempts_;
};

}  // namespace clusterd
