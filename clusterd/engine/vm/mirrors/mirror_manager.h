// MirrorManager operates this node's copies of mirrors. It gives and withdraws their permits,
// reports what DRBD shows, and runs the actions of next_actions.h, one at a time for each mirror.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

// The recent attempts at one action. Successful ones count too, because DRBD may undo their result.
struct MirrorAttempts {
  std::uint32_t count = 0;
  Instant next{};
  std::optional<std::string> error{};  // of the last one
  CLUSTERD_FIELDS(s.count, s.next, s.error);
};

// This daemon's knowledge of one mirror.
struct LocalMirror {
  WatchMirror watch{};  // the last request
  // `revision` is that of `watch`. The facts belong to it only if `observed` is set.
  CopyObservation seen{};
  bool observed = false;
  std::optional<MirrorAction> running{};
  std::optional<TaskId> beginning{};  // the verification for which `verify` was last run
  std::map<MirrorAction, MirrorAttempts> attempts{};
  Instant next_progress{};  // the earliest time of a report that changes only counters
  CLUSTERD_FIELDS(s.watch, s.seen, s.observed, s.running, s.beginning, s.attempts, s.next_progress);
};

class MirrorManager {
 public:
  void on(StepContext& context, const MirrorObserved& event);
  // A mirror of a VM in `exiting` may fail to be demoted, because QEMU still has it open.
  void reconcile(StepContext& context, const std::set<VmId>& exiting = {});

  // Returns whether DRBD holds the I/O of one of the VM's disks on this node. Unlike
  // has_held_writes(), it works without quorum.
  [[nodiscard]] bool holds_io_of(const ClusterState& state, const VmId& vm) const;

  CLUSTERD_FIELDS(s.mirrors_, s.next_serial_);

 private:
  void watch(StepContext& context, const std::string& name, const Mirror& mirror,
             LocalMirror& local);

  std::map<std::string, LocalMirror> mirrors_;
  std::uint64_t next_serial_ = 1;
};

}  // namespace clusterd
