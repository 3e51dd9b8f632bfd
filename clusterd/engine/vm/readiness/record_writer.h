// RecordWriter decides when this node writes the use records of its VMs (V19). ReadinessMonitor
// sends the writes with the checks of the disks, whose results show what the records then contain.
#pragma once

#include <map>
#include <vector>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/readiness/use_records.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/readiness.h"
#include "clusterd/model/vm/use_record.h"

namespace clusterd {

class RecordWriter {
 public:
  // Has the next writes of the VM replace even records with the wanted content, so that all earlier
  // copies of its disks become outdated.
  void renew(const VmId& id) { vms_[id].renews = true; }
  // Returns whether the successors of the VM's disks have changed.
  bool set_successors(const VmId& id, Successors successors);
  void forget(const VmId& id) { vms_.erase(id); }

  // Returns the writes that are due, by need, and counts them as attempted. A write that has had no
  // effect is not repeated within kResourceCheckInterval. `reference` is the storage on which the
  // VM runs or last ran; a path that now leads elsewhere gets no record.
  [[nodiscard]] std::map<Digest, UseRecordWrite> take_writes(
      const StepContext& context, const VmId& id, const std::vector<RecordedDisk>& disks,
      const std::map<Digest, ResourceResult>& results, const StorageReference& reference);

  CLUSTERD_FIELDS(s.vms_);

 private:
  struct Attempt {
    UseRecord record{};
    Instant at{};

    CLUSTERD_FIELDS(s.record, s.at);
  };
  struct Kept {
    bool renews = false;
    Successors successors{};
    std::map<Digest, Attempt> attempts{};  // the last one for each need

    CLUSTERD_FIELDS(s.renews, s.successors, s.attempts);
  };

  std::map<VmId, Kept> vms_;
};

}  // namespace clusterd
