// HealthMonitor watches the guests that run on this node. It starts and stops their checks, derives
// their health, runs the policy's `repair` command before the cluster restarts a guest, and resumes
// guests that an I/O error has paused (docs/design/health.md#guest-checks).
//
// A guest without declared checks gets the default check once its agent has responded. Its results
// go only to GuestExchange, so no decision can depend on them
// (docs/design/health.md#unlogged-results).
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/health/guest_exchange.h"
#include "clusterd/engine/vm/health/guest_health.h"
#include "clusterd/engine/vm/health/guest_reporter.h"
#include "clusterd/engine/vm/health/qemu_hangs.h"
#include "clusterd/engine/vm/inventory/domain_cache.h"

namespace clusterd {

class HealthMonitor {
 public:
  // Returns whether this node has begun the operation.
  using HasBegun = std::function<bool(const OpId&)>;

  explicit HealthMonitor(const DomainCache& domains) : domains_(domains) {}

  void on(StepContext& context, const GuestChecked& event);
  void on(StepContext& context, const GuestRepaired& event);
  void on(StepContext& context, const GuestRebooted& event);
  void on(StepContext& context, const GuestResumed& event);
  void on(StepContext& context, const GuestDisksSampled& event);
  void on(StepContext& context, const DiagnosticsSaved& event);
  void on(StepContext& context, const GuestAddressesChanged& event);
  void on(StepContext& context, NodeId sender, const Message& message, const ShareGuests& body) {
    exchange_.on(context, sender, message, body);
  }
  // Returns the guests that it has examined for a reason of its own, such as a check or a timer.
  // `changed` must contain the VMs that have changed in the replica or in the domain cache.
  [[nodiscard]] VmScope reconcile(StepContext& context, const VmScope& changed,
                                  const HasBegun& has_begun);

  // Returns the details that the nodes have shared about their guests.
  [[nodiscard]] SharedGuests shared_guests() const { return exchange_.received(); }
  // Returns nullptr unless the guest is watched under a declared policy.
  [[nodiscard]] const GuestWatch* find_watch(const VmId& vm) const;
  [[nodiscard]] const QemuHangs& hangs() const { return hangs_; }
  // Returns whether a ResumeGuest for the VM has no reply yet.
  [[nodiscard]] bool is_resuming(const VmId& vm) const;

  // VmExecutor calls the next three functions before a stop whose cause is Cause::unhealthy or
  // Cause::io_error. The domain cache must contain the VM.

  // Resumes a guest once more before it is stopped for an I/O error, because the fault may have
  // delayed the cluster too and be over by now. Returns false until the guest has had time to fail
  // again; call it in every round until then.
  [[nodiscard]] bool try_last_resume(StepContext& context, const VmId& id, const VmState& vm);
  // Returns why the stop is no longer needed, or nullopt if it is. A guest that is not watched
  // counts as healthy, unless it has crashed or its QEMU hangs.
  [[nodiscard]] std::optional<Notice> recovery(const VmId& id, Cause cause) const;
  [[nodiscard]] DiagnosticsRequest diagnostics(const ClusterState& state, const VmId& id) const;

  CLUSTERD_FIELDS(s.watches_, s.next_watch_, s.exclusions_, s.timers_, s.reboot_reasons_,
                  s.logged_reboots_, s.paused_, s.due_, s.exchange_, s.hangs_, s.reporter_,
                  s.unwatched_reboots_);

 private:
  // A guest that an I/O error has paused. It is resumed with an exponential back-off.
  struct PausedGuest {
    Instant next_resume;
    Duration delay{0};
    bool resuming = false;                // GuestResumed has not arrived yet
    std::optional<Instant> last_attempt;  // see try_last_resume()

    CLUSTERD_FIELDS(s.next_resume, s.delay, s.resuming, s.last_attempt);
  };

  // Returns whether a watch has begun.
  [[nodiscard]] bool update_watch(StepContext& context, const ReplicaIndex::Vm& vm,
                                  const HasBegun& has_begun);
  [[nodiscard]] bool is_new_reboot(StepContext& context, const VmId& vm);
  void end_watch(StepContext& context, const VmId& id);
  [[nodiscard]] bool should_watch(const ReplicaIndex::Vm& vm, const HasBegun& has_begun) const;
  void begin_watch(StepContext& context, const ReplicaIndex::Vm& vm, const HealthPolicy& policy,
                   const HealthPolicy& before, bool is_default);
  void share_details(StepContext& context, const ReplicaIndex::Vm& vm, GuestWatch& watch);
  void evaluate(StepContext& context, const VmId& id, GuestWatch& watch);
  void resume_if_paused(StepContext& context, const ReplicaIndex::Vm& row);
  static void resume(StepContext& context, const VmId& id, PausedGuest& guest);

  const DomainCache& domains_;
  std::map<VmId, GuestWatch> watches_;
  std::uint64_t next_watch_ = 1;
  ExcludeFromProbes exclusions_;                // the last list that was sent to the prober
  std::set<std::pair<Instant, VmId>> timers_;   // when guests are to be evaluated again
  std::map<VmId, std::string> reboot_reasons_;  // from libvirt; kept while the guest boots
  std::map<VmId, Instant> logged_reboots_;      // the recent ones
  std::set<VmId> unwatched_reboots_;            // the next watch inherits no results
  std::map<VmId, PausedGuest> paused_;
  // To be examined in the next round: an event concerned them, or they wait for something that is
  // not a change of their own, such as quorum.
  VmScope due_;
  GuestExchange exchange_;
  QemuHangs hangs_;
  GuestReporter reporter_;
};

}  // namespace clusterd
