// VmExecutor carries out the VM operations that the log assigns to this node, and reports their
// results. It implements start and stop itself. Other kinds of operation have a VmOperationHandler.
//
// An unknown outcome is never guessed. The executor revokes the operation's grant
// (inventory/hook_guards.h), so that the libvirt hook rejects a late start, and queries libvirt
// until the reply decides the outcome (R23).
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/firmware/firmware_tracker.h"
#include "clusterd/engine/vm/health/health_monitor.h"
#include "clusterd/engine/vm/inventory/domain_cache.h"

namespace clusterd {

enum class LocalPhase : std::uint8_t {
  executing,   // there is no result yet
  unresolved,  // the outcome is unknown, and libvirt is queried repeatedly
  finished,    // the result is proposed until the log has closed the operation
};
constexpr LocalPhase enum_last(LocalPhase) {
  return LocalPhase::finished;
}

// An open operation that this node has begun.
struct LocalVmOperation {
  VmId vm;
  VmOpKind kind = VmOpKind::start;
  LocalPhase phase = LocalPhase::executing;
  VmOperationResult result;            // built up over the phases
  std::optional<std::uint64_t> query;  // the RevokeAndQuery in flight, in any phase
  Instant next_query;
  Duration query_delay{kQueryRetryDelay};
  Instant cancel_at;                    // when the handler next requests a cancellation
  std::optional<Notice> cancel_reason;  // set by the handler; becomes the reason of the result
  std::optional<ObservedDevices> final_devices;  // set if the result is that the domain is absent
  bool awaits_guest = false;  // a stop that may be waiting for the guest to shut down
  bool outpaced = false;      // set with `cancel_reason`; see VmOperationResult

  CLUSTERD_FIELDS(s.vm, s.kind, s.phase, s.result, s.query, s.next_query, s.query_delay,
                  s.cancel_at, s.cancel_reason, s.final_devices, s.awaits_guest, s.outpaced);
};

class VmOperationHandler {
 public:
  // Is called in every round for each open operation of the handler's kinds, on every node that may
  // execute operations. The handler decides whether this node has a part in it.
  virtual void dispatch(StepContext& context, const VmId& id, const VmState& vm,
                        const VmOperation& operation) = 0;
  // Returns the outcome that the state of the domain proves, or nullopt if it proves none.
  [[nodiscard]] virtual std::optional<Outcome> outcome_of(const LocalVmOperation& local,
                                                          DomainState found) const = 0;
  // Is called after outcome_of() returned nullopt. Returns whether it repeated the operation.
  virtual bool retry(StepContext& context, const OpId& op, const LocalVmOperation& local) = 0;

 protected:
  ~VmOperationHandler() = default;
};

// Returns the operation `op` of a VM, or nullptr if the log has closed it.
[[nodiscard]] const VmOperation* find_open_operation(const ClusterState& state, const VmId& vm,
                                                     const OpId& op);

class VmExecutor {
 public:
  VmExecutor(DomainCache& domains, HealthMonitor& health, FirmwareTracker& firmware)
      : domains_(domains), health_(health), firmware_(firmware) {}

  // The handler must live as long as the executor is used.
  void set_handler(VmOpKind kind, VmOperationHandler& handler) { handlers_[kind] = &handler; }

  // Ignores an operation that is not in progress here.
  void on(StepContext& context, const VmOperationEnded& event);
  // When libvirt is back, starts with an unknown outcome are queried without their back-off.
  void on(StepContext& context, const HypervisorConnection& event);
  // Returns false if the event is not the reply to a query of the executor.
  [[nodiscard]] bool on(StepContext& context, const DomainQueried& event);

  // Forgets the operations that the log has closed, and proposes the results of finished ones.
  void report_results(StepContext& context);
  // Sends the queries that are due for unresolved operations.
  void resolve_unknown(StepContext& context);
  // Begins the operations for which StepContext::may_begin() holds. If must_return_operations()
  // holds instead, it ends the starts that have not begun, so that the coordinator plans them
  // again. A start, a stop or a migration does not begin while `is_delayed` holds for it.
  using DelayTest = std::function<bool(const VmId&, VmOpKind)>;
  void dispatch(StepContext& context, const DelayTest& is_delayed = {});

  [[nodiscard]] const std::map<OpId, LocalVmOperation>& operations() const { return operations_; }
  [[nodiscard]] bool has_begun(const OpId& op) const { return operations_.contains(op); }

  // ---- For handlers ----

  // Returns the local record of an operation, which must have begun.
  [[nodiscard]] LocalVmOperation& at(const OpId& op) { return operations_.at(op); }
  // Records that this node begins its part of an operation.
  LocalVmOperation& begin(StepContext& context, const VmId& id, const VmOperation& operation);
  // Ensures that the operation can no longer take effect, and queries its outcome (R23).
  static void revoke_and_query(StepContext& context, const OpId& op, LocalVmOperation& local);

  CLUSTERD_FIELDS(s.operations_);

 private:
  // Returns nullptr for starts and stops.
  [[nodiscard]] VmOperationHandler* handler_of(VmOpKind kind) const;
  void dispatch(StepContext& context, const ReplicaIndex::Vm& vm, const VmOperation& operation);
  // Returns whether the resources and mirrors of a start are ready. Ends it if they will not be.
  [[nodiscard]] bool await_storage(StepContext& context, const VmId& id, const VmState& vm);
  void start_or_stop(StepContext& context, const VmId& id, const VmState& vm);
  void return_unstarted(StepContext& context);
  void resolve(StepContext& context, const OpId& op, LocalVmOperation& local,
               const std::optional<DomainObservation>& found);

  DomainCache& domains_;
  HealthMonitor& health_;
  FirmwareTracker& firmware_;
  std::map<VmOpKind, VmOperationHandler*> handlers_;  // not part of a checkpoint
  std::map<OpId, LocalVmOperation> operations_;
};

}  // namespace clusterd
