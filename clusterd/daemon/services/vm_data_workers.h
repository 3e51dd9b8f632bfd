// VmDataWorkers: implements web::VmData on threads of its own (docs/design/console.md#actions).
// Main loop only.
#pragma once

#include <atomic>
#include <memory>

#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/model/vm/definition.h"
#include "clusterd/os/worker.h"
#include "clusterd/web/vm_data.h"

namespace clusterd::node_daemon {

// Completes the order of `request` with the disks that receive those of the point. Rejects what
// needs a decision of the operator, and a point whose disks have other targets now. Any thread may
// call this.
[[nodiscard]] web::VmData::PlannedRestore plan_from_point(RestoreRequest request,
                                                          const ExportedDomain& exported,
                                                          const mover::PointContent& content);

class VmDataWorkers final : public web::VmData {
 public:
  explicit VmDataWorkers(Loop& loop) : points_(loop), exports_(loop) {}
  // Cancels the reading of points.
  ~VmDataWorkers() override { *stopping_ = true; }

  void plan_restore(const ClusterState& state, const RestoreRequest& wanted,
                    std::function<void(PlannedRestore)> done) override;
  void write_yaml(std::string exported, const std::string& vm,
                  std::function<void(ControlReply)> done) override;

 private:
  const std::shared_ptr<std::atomic<bool>> stopping_ = std::make_shared<std::atomic<bool>>(false);
  Worker points_;  // a repository may hang, which must not delay an export
  Worker exports_;
};

}  // namespace clusterd::node_daemon
