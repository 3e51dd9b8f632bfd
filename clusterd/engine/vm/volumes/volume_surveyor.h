// VolumeSurveyor repeats this node's survey of the volumes, and logs its result (V15).
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class VolumeSurveyor {
 public:
  void on(const VolumesSurveyed& event);
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.signs_, s.since_, s.is_surveying_, s.has_volumes_, s.busy_, s.arrived_,
                  s.result_);

 private:
  void begin(StepContext& context);
  void accept(const ClusterState& state, VolumesSurveyed result);
  void report(StepContext& context);

  // These describe the latest request.
  std::vector<std::uint64_t> signs_;  // of the state; a change makes the next survey due early
  Instant since_{};
  bool is_surveying_ = false;
  bool has_volumes_ = false;
  std::map<std::string, std::string> busy_;  // see busy_subjects()

  std::optional<VolumesSurveyed> arrived_;  // since the last step
  std::optional<VolumesSurveyed> result_;   // that is still to be logged
};

}  // namespace clusterd
