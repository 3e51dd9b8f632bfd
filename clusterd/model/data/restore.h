// Restoring the disks of a VM from a restore point.
//
// The node that writes the disks is a holder of the VM, and the restore is the VM's open operation
// (D6). From the intent until the restore has succeeded, the disks are recorded as partial, and no
// VM that uses one of them starts.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/admin.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/disk_ids.h"
#include "clusterd/model/vm/firmware.h"

namespace clusterd {

inline constexpr std::size_t kRestoreDiskLimit = 64;  // disks of one VM
inline constexpr std::size_t kRestoresLimit =
    512 * 1024;  // bytes of all VmRestore and partial disks
// Ends the path of every overlay of an instant restore. Such a disk is never recorded (R31).
inline constexpr std::string_view kOverlaySuffix = ".clusterd-overlay";

// The sizes in bytes, by target, of the raw devices that are larger than the disks of their point.
using LargerDisks = std::map<std::string, std::uint64_t>;

struct RestoreDestination {
  std::string source;      // DeviceSignature::source of the VM's disk, as the operator saw it
  bool overwrite = false;  // otherwise the restore creates the disk, and fails if it exists (D8)
  std::string from{};      // the target that the disk has in the point; empty: its current one
  DiskId id{};             // that it has in the point, and gets with the content

  CLUSTERD_FIELDS(s.source, s.overwrite, s.from, s.id);
  friend bool operator==(const RestoreDestination&, const RestoreDestination&) = default;
};

// What an operator has asked to restore, and has agreed to lose.
struct RestoreOrder {
  std::string repository;  // the name of a declared repository; see is_revert()
  VmId origin;             // the VM of which the point was taken; another one for a copy
  std::string point;       // its exact id
  std::map<std::string, RestoreDestination> disks;  // by target in the VM's next start
  bool overwrite_firmware = false;                  // existing UEFI and TPM files may be replaced
  bool instant = false;        // the guest boots from the repository during the copy
  bool keep_firmware = false;  // the VM keeps its UEFI and TPM state, and the point's is not used

  // Returns whether the VM returns to a snapshot. `point` is then the name of that.
  [[nodiscard]] bool is_revert() const { return repository.empty(); }

  CLUSTERD_FIELDS(s.repository, s.origin, s.point, s.disks, s.overwrite_firmware, s.instant,
                  s.keep_firmware);
  friend bool operator==(const RestoreOrder&, const RestoreOrder&) = default;
};

// A restore that has not succeeded yet. After a failure, it stays while the VM has a partial disk.
struct VmRestore {
  RestoreOrder order;
  ClusterTime since;              // of the request
  bool waiting = false;           // for its job to begin
  std::set<std::string> marked;   // what the current job has added to ClusterState::partial_disks
  bool was_partial = false;       // a destination was partial before that job
  bool found_guest = false;       // the guest was running when the current job began
  std::optional<Notice> failure;  // of the last job
  // Set when the overlays of an instant restore exist. The guest may have written to them.
  std::optional<NodeId> overlay_node;
  std::optional<OpId> boot;    // the only start that may use the overlays
  std::uint32_t attempts = 0;  // failed jobs to merge them
  ClusterTime next_try;
  // Admission control has let this instant restore start a VM that was not meant to run. It is
  // cleared by that start, by a failure and by `vm stop`.
  bool starts_vm = false;
  OpId task = {};  // the restore, or the latest further attempt to merge the overlays
  LargerDisks larger_disks{};

  CLUSTERD_FIELDS(s.order, s.since, s.waiting, s.marked, s.was_partial, s.failure, s.overlay_node,
                  s.boot, s.attempts, s.next_try, s.found_guest, s.starts_vm, s.task,
                  s.larger_disks);
  friend bool operator==(const VmRestore&, const VmRestore&) = default;
};

// A request on the control socket, and part of its log entry.
struct RestoreRequest {
  std::string vm;
  // Without an order, the operator confirms that the partial disks were repaired by other means.
  std::optional<RestoreOrder> order;
  bool hold = false;  // the original may still run outside the cluster, so the VM is held (R30)
  bool discard_writes = false;  // those of a guest whose instant restore is unfinished (D8)

  CLUSTERD_FIELDS(s.vm, s.order, s.hold, s.discard_writes);
};

// Log entry for `clusterctl backup restore`.
struct RestoreCommandEntry {
  RestoreRequest request;
  std::uint64_t command = 0;
  std::string by;
  std::optional<Decision> decision = {};  // if an instant restore starts a stopped VM

  CLUSTERD_FIELDS(s.request, s.command, s.by, s.decision);
};

// The part of a request to the backup port that only a restore has. The destinations are the disks
// of the job's domain XML, with its recorded changes, that `order.disks` names.
struct RestoreTask {
  RestoreOrder order;
  // The replicated firmware state. It is installed as for a start, and the files of the point then
  // replace it, so that no outdated file remains on the node.
  FirmwareFiles firmware;
  bool was_partial = false;  // an earlier restore was interrupted, so bitmaps prove nothing
  // An instant restore has two jobs. The first prepares the overlays from which the guest boots.
  // The second has this flag: it copies the point to the disks and merges the overlays into them,
  // whether or not the guest runs. It is repeated until it succeeds.
  bool resume = false;
  // VmRestore::since. It is part of the overlays' names, so that those of an earlier restore, which
  // a failed node may have kept, are never merged.
  ClusterTime since;
  // Another VM can take an exclusive resource of this VM to another node. An overlay that exists
  // only on this node could then not be merged.
  bool has_exclusive_resource = false;

  CLUSTERD_FIELDS(s.order, s.firmware, s.was_partial, s.resume, s.since, s.has_exclusive_resource);
};

}  // namespace clusterd
