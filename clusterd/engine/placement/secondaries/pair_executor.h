// PairExecutor executes this node's part in the pairs of fault-tolerant VMs. It starts secondaries,
// connects each primary to its secondary, and disconnects it when that is void (F2, F3). The
// MigrationHandler makes a secondary take over, and removes a void one.
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/inventory/domain_cache.h"

namespace clusterd {

// How a primary on this node is linked to a secondary.
enum class PairLink : std::uint8_t {
  unknown,  // it may hold its output for any secondary
  alone,
  connected,
  disconnecting,
};
constexpr PairLink enum_last(PairLink) {
  return PairLink::disconnecting;
}

class PairExecutor {
 public:
  explicit PairExecutor(DomainCache& domains) : domains_(domains) {}

  // Ignores a reply to a request that has been replaced.
  void on(StepContext& context, const ReportPair& event);
  // Takes O(fault-tolerant VMs).
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.primaries_, s.secondaries_);

 private:
  // The latest request for a VM, and its latest reply. A failure is never replaced.
  struct Exchange {
    OpId secondary;
    std::optional<ReportPair> reply{};

    CLUSTERD_FIELDS(s.secondary, s.reply);
  };
  struct Primary {
    PairLink link = PairLink::unknown;
    Exchange exchange{};
    Instant retry_at{};  // of a disconnection that has failed

    CLUSTERD_FIELDS(s.link, s.exchange, s.retry_at);
  };

  void reconcile_secondary(StepContext& context, const VmId& id, const VmState& vm);
  static void reconcile_primary(StepContext& context, const VmId& id, const VmState& vm,
                                Primary& local);
  static void connect(StepContext& context, const VmId& id, const VmState& vm, Primary& local);
  static void disconnect(StepContext& context, const VmId& id, const VmState& vm, Primary& local);
  static void report(StepContext& context, const Secondary& secondary, Exchange& exchange);

  DomainCache& domains_;
  std::map<VmId, Primary> primaries_;
  std::map<VmId, Exchange> secondaries_;
};

}  // namespace clusterd
