// Finds the disks that two VMs use under different names, and guards them (R33).
//
// `apply` compares only names. Each node therefore compares the files and devices that the names
// lead to on that node. Identities of different nodes are never compared.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Indexes the results of one node by the files and devices that they have found.
class DiskUsers {
 public:
  void add(Digest need, const ResourceResult& result);
  void remove(Digest need, const ResourceResult& result);

  // Returns the other needs that use what `result` writes, or write what it reads. The cost does
  // not depend on how many other needs only read the same template.
  [[nodiscard]] std::vector<Digest> conflicts(Digest need, const ResourceResult& result) const;

  CLUSTERD_FIELDS(s.writers_, s.readers_);

 private:
  using Index = std::map<Digest, std::set<Digest>>;  // needs, by file or device
  Index writers_;
  Index readers_;
};

// Returns the keys of the VM's needs for disks that are <shareable/>.
[[nodiscard]] std::set<Digest> shareable_needs(const ClusterState& state, const VmState& vm);

// Returns why nothing may overwrite the VM's disks: another VM uses one of them under another name.
// Returns nullopt if no node has reported that.
[[nodiscard]] std::optional<Notice> alias_write_blocker(const ClusterState& state,
                                                        const VmState& vm);

// Returns why the VM must not start, or nullopt. A recovery, and the start of a VM that only reads
// the disk, are blocked only while the other VM may be active.
[[nodiscard]] std::optional<Notice> alias_start_blocker(const ClusterState& state,
                                                        const VmState& vm);

}  // namespace clusterd
