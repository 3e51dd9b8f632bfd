// InstantOverlays: the overlays of one instant restore, which have all writes of its guest until
// they are merged into the real disks (docs/design/backups.md#instant-restores).
//
// While an overlay exists, it is the truth about its disk. It is removed after the merge, before
// the guest writes again. A missing overlay counts as merged only on the node that has recorded
// that.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "resource-agents/block/image/destination.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::backup {

class InstantOverlays {
 public:
  enum class State : std::uint8_t { pending, merged, missing };

  // `since` distinguishes the restores of one VM. `context` must outlive this object.
  InstantOverlays(block::JobContext& context, VmId vm, ClusterTime since);

  // The overlay of a file is beside it, where another node finds it after a failure of this one.
  // Any other overlay is in the scratch directory.
  [[nodiscard]] std::string path(const block::Destination& disk) const;
  [[nodiscard]] Result<State> state(const block::Destination& disk) const;
  // Removes the overlays of these disks and this node's records, also those of earlier restores.
  [[nodiscard]] Status discard(const std::vector<block::Destination>& disks) const;

  // Completes a switch to the real disks that was interrupted, and lets the guest continue. Returns
  // the targets whose real disk the guest's QEMU has not opened, either directly or for a merge.
  [[nodiscard]] Result<std::set<std::string>> settle(
      const std::vector<block::Destination>& disks) const;
  // Merges the pending overlays, whether or not the guest is active. It can be repeated after any
  // interruption. Precondition: the real disks of these overlays contain the restore point.
  [[nodiscard]] Status merge(const std::vector<block::Destination>& disks) const;

 private:
  [[nodiscard]] std::string stem(const block::Destination& disk) const;
  [[nodiscard]] std::string record_path(const std::string& fact) const;
  [[nodiscard]] bool is_recorded(const std::string& fact) const;
  [[nodiscard]] Status record(const std::string& fact) const;
  [[nodiscard]] Status retire(const block::Destination& disk) const;
  [[nodiscard]] Status merge_stopped(const std::vector<block::Destination>& disks) const;
  [[nodiscard]] Status mirror(virDomainPtr domain,
                              const std::vector<block::Destination>& disks) const;
  [[nodiscard]] Status pivot(virDomainPtr domain,
                             const std::vector<block::Destination>& disks) const;

  block::JobContext& context_;
  const VmId vm_;
  const std::string serial_;
  const std::string records_;  // a directory with an empty file for each fact
};

}  // namespace clusterd::backup
