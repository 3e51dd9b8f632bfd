// What needs a volume, as far as the state shows that without a survey of the storage (V15).
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "clusterd/model/config/disk_identity.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Calls `visit` with each source that the VM has, or would have at its next start. That includes
// media, kernels, and the backing files that its XML or its last run has named. Sources may repeat.
void for_each_source(const ClusterState& state, const VmState& vm,
                     const std::function<void(const std::string&)>& visit);

// Returns whether libvirt has opened this disk of the VM, in its current or last run.
[[nodiscard]] bool has_run_with(const VmState& vm, const std::string& source);

// Returns who may be working on temporary files, by their subject_of_stale_file().
[[nodiscard]] std::map<std::string, std::string> busy_subjects(const ClusterState& state);

struct VolumeUse {
  std::string by;  // the name of a VM, VM@SNAPSHOT, "task ID" or a disk; empty if it is not known
  Notice reason;
};

class VolumeUsers {
 public:
  // Takes time in proportion to the number of disks.
  explicit VolumeUsers(const ClusterState& state);
  // Returns the name of a VM that has the disk with this identity, or nullptr.
  [[nodiscard]] const std::string* of(const std::string& source) const;
  // Returns the VM, the snapshot or the job that needs the volume with this identity, or nullopt.
  [[nodiscard]] std::optional<VolumeUse> use_of(const VolumeName& volume,
                                                const std::string& source) const;

 private:
  DiskIndex<std::string> vms_;
  DiskIndex<std::pair<std::string, std::string>> snapshots_;  // the VM and the name
  DiskIndex<std::string> tasks_;
  std::map<std::string, std::string> busy_;
};

}  // namespace clusterd
