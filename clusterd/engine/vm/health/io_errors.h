// Decides what happens to guests that QEMU has paused after a disk I/O error
// (docs/design/health.md#io-errors). Pure.
//
// QEMU repeats the failed request when the guest is resumed, so the guest sees no error. Its node
// tries to resume it periodically. With `on_io_error: relocate`, the cluster restarts the VM on
// another node, unless the other nodes have lost the storage too. It also does so with `wait` if
// heartbeats show that another node has the storage (R38).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/model/state.h"

namespace clusterd {

// The delay between attempts to resume a guest doubles from the first value up to the second.
inline constexpr Duration kFirstResumeDelay{5000};
inline constexpr Duration kMaxResumeDelay{60000};

// Returns the VM's policy, or `alert` for a tombstone.
[[nodiscard]] OnIoError on_io_error(const ClusterState& state, const VmState& vm);

struct IoErrorBlocker {
  std::optional<Notice> reason;     // nullopt: the VM may be stopped, to start on another node
  std::optional<ClusterTime> next;  // when the result can change without a log entry
  bool alone = false;               // the VM may be stopped, but no other VM at the same time
};

// Decides whether paused VMs may be relocated. It caches what it finds about other nodes, because
// a storage failure can affect thousands of guests. `state` must outlive this object and must not
// change.
class IoErrorBlockers {
 public:
  IoErrorBlockers(const ClusterState& state, ClusterTime now) : state_(state), now_(now) {}

  // Precondition: `host` holds the VM and has reported it as paused by an I/O error.
  [[nodiscard]] IoErrorBlocker of(const VmId& vm, const NodeBoot& host);
  // Returns what will happen to the VM, or nullopt if it is about to be relocated. Has the same
  // precondition as of().
  [[nodiscard]] std::optional<Notice> outlook(const VmId& vm, const NodeBoot& host);
  // Returns the nodes other than `besides` that have a paused guest which may use the same storage.
  // Two VMs may share storage if their `requires` overlap, or if either list is empty.
  [[nodiscard]] const FlatSet<NodeId>& failing(const VmId& vm, NodeId besides);

  // What the guests on other nodes show about the storage.
  struct Others {
    FlatSet<NodeId> failing;  // nodes with a guest that is paused by an I/O error
    FlatSet<NodeId> working;  // nodes with a guest that has run long enough to have used its disk
    bool testing = false;     // a guest is being relocated or has just started, which tests it
    std::optional<ClusterTime> tested_at;  // when that guest will have run long enough
  };

 private:
  [[nodiscard]] IoErrorBlocker by_policy(const VmId& vm, const NodeBoot& host);
  const Others& survey(const VmId& vm, NodeId besides);

  const ClusterState& state_;
  ClusterTime now_;
  std::map<std::pair<std::set<std::string>, NodeId>, Others> others_;  // by `requires` and node
};

}  // namespace clusterd
