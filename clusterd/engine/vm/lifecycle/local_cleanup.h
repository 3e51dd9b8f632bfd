// Handles a boot that was confirmed dead but is still alive (R21). Its VMs may run elsewhere by
// now, so it destroys every local copy at once, and then restarts its daemon with a new boot id.
// This only limits the damage of a false confirmation; the guarantee that no VM runs twice (S1)
// does not depend on it.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <variant>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/inventory/hook_guards.h"

namespace clusterd {

// Runs on the coordinator, and notifies the members whose boot is confirmed dead.
class FencedNodeNotifier {
 public:
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.notified_at_);

 private:
  std::map<NodeId, Instant> notified_at_;
};

// Runs on the notified node. For each VM, it revokes the grant (hook_guards.h) and queries the
// domain, destroys the domain if it exists, and repeats this until the domain is absent.
class LocalCleanup {
 public:
  enum class Phase : std::uint8_t {
    inactive,
    destroying,
    verifying,  // every VM was found absent once, and is queried a second time
  };

  explicit LocalCleanup(const HookGuards& guards) : guards_(guards) {}

  // Begins the cleanup if the entry names this boot. Call it before the entry is applied.
  void on(StepContext& context, const NotifyFenced& entry);
  // These return false if the event is not the reply to a request of the cleanup.
  [[nodiscard]] bool on(StepContext& context, const DomainQueried& event);
  [[nodiscard]] bool on(StepContext& context, const VmOperationEnded& event);
  void reconcile(StepContext& context);
  [[nodiscard]] bool is_active() const { return phase_ != Phase::inactive; }

  CLUSTERD_FIELDS(s.phase_, s.vms_);

 private:
  struct Scheduled {
    Instant at;

    CLUSTERD_FIELDS(s.at);
  };

  struct Querying {
    std::uint64_t id = 0;

    CLUSTERD_FIELDS(s.id);
  };

  struct Destroying {
    OpId op;

    CLUSTERD_FIELDS(s.op);
  };

  using Absent = std::monostate;

  // Sends the queries that are due. Returns whether all VMs are absent.
  [[nodiscard]] bool advance(StepContext& context);

  const HookGuards& guards_;
  Phase phase_ = Phase::inactive;
  std::map<VmId, std::variant<Scheduled, Querying, Destroying, Absent>> vms_;
};
constexpr LocalCleanup::Phase enum_last(LocalCleanup::Phase) {
  return LocalCleanup::Phase::verifying;
}

}  // namespace clusterd
