// FirmwareTracker replicates the firmware state (R32) and the snapshot metadata of the VMs that run
// on this node. It is level-triggered: it proposes the last capture of a VM until the replica
// agrees with it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/kernel/vm_scope.h"

namespace clusterd {

// The time from a change to its capture. Firmware changes a variable with many small writes.
inline constexpr Duration kFirmwareSettleTime{500};
// A VM may be captured this many times in quick succession, and then once in kFirmwareInterval.
inline constexpr int kFirmwareBurst = 60;

class FirmwareTracker {
 public:
  void on(StepContext& context, const FirmwareCaptured& event);
  void on(StepContext& context, const FirmwareChanged& event);
  void on(StepContext& context, const FirmwareKeysChanged& event);
  // Call this after each log entry, with the VMs that it has changed.
  void on_applied(const VmScope& changed) { changed_.add(changed); }
  // Call this after the replica was replaced. A VM that is missing from the new state need not have
  // been deleted, so its files stay.
  void on_state_replaced();
  void reconcile(StepContext& context);

  // Call this before reporting that the VM is absent here, and hold that report back until it
  // returns true. The first call captures the files, regardless of the rate limit. It returns true
  // once the result is logged, which is a problem if the files could not be read in time.
  [[nodiscard]] bool flush(StepContext& context, const VmId& id);
  // Like flush(), for the snapshot metadata alone, which a migration does not transfer.
  [[nodiscard]] bool flush_snapshots(StepContext& context, const VmId& id);
  // Call this when the domain is active here. It takes back a flush(), because a tool such as
  // `virsh snapshot-revert` can replace a domain without ending the run.
  void on_active(const VmId& id);

  CLUSTERD_FIELDS(s.followed_, s.copies_, s.changed_, s.pending_, s.with_snapshots_);

 private:
  struct Key {
    VmId vm;
    FileSet set = FileSet::firmware;

    CLUSTERD_FIELDS(s.vm, s.set);
    friend auto operator<=>(const Key&, const Key&) = default;
  };

  struct Followed {
    FirmwarePaths paths;                   // of this run; empty until a capture has succeeded
    std::optional<Instant> due;            // of the next capture
    std::optional<std::uint64_t> query;    // the capture in progress
    std::optional<ReportFirmware> report;  // the last capture, until it is logged
    Instant paid_until;                    // advances by kFirmwareInterval with each capture
    bool limited = false;                  // the rate limit delays a change
    bool was_limited = false;              // the same, for the capture in progress
    std::uint32_t failures = 0;            // consecutive
    std::optional<Generation> flushed;     // the VM's generation at its final capture
    bool unfinished = false;               // see FirmwareCaptured

    // Returns the earliest time at which the rate limit allows a capture.
    [[nodiscard]] Instant allowed_at() const;
    void capture_by(Instant at);

    CLUSTERD_FIELDS(s.paths, s.due, s.query, s.report, s.paid_until, s.limited, s.was_limited,
                    s.failures, s.flushed, s.unfinished);
  };

  [[nodiscard]] bool has_files(const ClusterState& state, const Key& key) const;
  [[nodiscard]] bool flush_set(StepContext& context, const Key& key);
  void examine(StepContext& context, const Key& key, const VmState& vm);
  static void advance(StepContext& context, const Key& key, Followed& followed);
  static void capture(StepContext& context, const Key& key, Followed& followed);

  std::map<Key, Followed> followed_;
  std::map<VmId, FirmwareFiles> copies_;  // of all VMs, without content, for ForgetFirmware
  VmScope changed_ = VmScope::all();      // in the replica, since the last reconcile()
  std::set<Key> pending_;                 // followed VMs that may have a `due` time or a report
  std::set<VmId> with_snapshots_;  // on this node; other VMs cost no capture and wait for none
};

}  // namespace clusterd
