// VmData: the parts of actions that clusterctl does itself, and that are too slow for the loop.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "clusterd/model/api/control.h"

namespace clusterd {
struct ClusterState;
}

namespace clusterd::web {

// Call these functions on the loop. Each calls `done` once, on the loop and within a bounded time,
// unless the object is destroyed first. They check no permission.
class VmData {
 public:
  // If `reply` is done, `request` can be submitted, and the notices name the differences between
  // the disks of the VM and those of the point. Otherwise `reply` is the rejection.
  struct PlannedRestore {
    ControlReply reply;
    RestoreRequest request{};
  };

  virtual ~VmData() = default;

  // Chooses the disks like `clusterctl backup restore VM POINT --overwrite`. The order of `wanted`
  // has only the repository and the point.
  virtual void plan_restore(const ClusterState& state, const RestoreRequest& wanted,
                            std::function<void(PlannedRestore)> done) = 0;
  // The payload of the result is the output of `clusterctl get vm VM -o yaml`. `exported` is the
  // payload of the reply to ExportConfiguration.
  virtual void write_yaml(std::string exported, const std::string& vm,
                          std::function<void(ControlReply)> done) = 0;
};

}  // namespace clusterd::web
