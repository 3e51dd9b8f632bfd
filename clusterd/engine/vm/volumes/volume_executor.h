// VolumeExecutor runs this node's attempts to create and delete volumes, and logs their results.
#pragma once

#include <cstdint>
#include <map>
#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class VolumeExecutor {
 public:
  void on(const VolumeJobProgressed& event);
  void on(const VolumeJobEnded& event);
  // With `fenced`, the cluster takes this boot for dead, so all attempts are cancelled.
  void reconcile(StepContext& context, bool fenced);

  CLUSTERD_FIELDS(s.attempts_);

 private:
  struct Attempt {
    std::uint32_t percent = 0;
    bool cancelled = false;
    std::optional<VolumeJobEnded> result{};
    CLUSTERD_FIELDS(s.percent, s.cancelled, s.result);
  };

  void begin(StepContext& context, const VolumeJob& job);

  std::map<OpId, Attempt> attempts_;
};

}  // namespace clusterd
