// Guests that stand still because their disk failed: QEMU has paused them, and repeats the request
// when they are resumed, so that they notice nothing. Their host tries that again and again
// (controller_health.cc); with `on_io_error: relocate` the cluster starts them on another host, if
// it is the host that has lost the storage and not all of them (docs/decisions/0017). Pure.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/model/state.h"

namespace clusterd {

// Between two tries to let a guest run on: the first one, which doubles, up to the longest.
inline constexpr Duration kResumeFirst{5000};
inline constexpr Duration kResumeMost{60000};

// `alert` for what is not declared: nobody touches it.
[[nodiscard]] OnIoError on_io_error(const ClusterState& state, const VmState& vm);

struct DiskBrake {
  std::string reason;               // for people; empty: it may be stopped, to start elsewhere
  std::optional<ClusterTime> next;  // when time alone may change that
  bool alone = false;               // it may be stopped, and no other one with it
};

// Answers for one state at one moment: when a storage fails, thousands of guests ask the same, and
// what the others tell is gathered once for all of a host. `state` outlives it and stays as it is.
class DiskBrakes {
 public:
  DiskBrakes(const ClusterState& state, ClusterTime now) : state_(state), now_(now) {}

  // Precondition: the host holds the VM, and has reported that an I/O error paused it.
  [[nodiscard]] DiskBrake of(const VmId& vm, const Host& host);
  // What will become of it, for people; empty: it is about to start on another host. The same
  // precondition.
  [[nodiscard]] std::string outlook(const VmId& vm, const Host& host);
  // Other hosts on which a guest waits for a disk that may lie on the same storage: what two VMs
  // `require` tells; one that requires nothing may share everybody's.
  [[nodiscard]] const FlatSet<NodeId>& failing(const VmId& vm, NodeId besides);

  // What the guests of the other hosts tell about the storage.
  struct Others {
    FlatSet<NodeId> failing;           // a guest there has lost its disk, too
    FlatSet<NodeId> well;              // guests there run, and have done so for a while
    bool tried = false;                // a guest is on its way to another host, or just came up
    std::optional<ClusterTime> proof;  // when that one has run long enough
  };

 private:
  const Others& look_around(const VmId& vm, NodeId besides);

  const ClusterState& state_;
  ClusterTime now_;
  std::map<std::pair<std::set<std::string>, NodeId>, Others> others_;  // by what is required
};

}  // namespace clusterd
