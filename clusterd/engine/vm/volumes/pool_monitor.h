// PoolMonitor checks each declared storage from this node, and logs the results that matter.
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class PoolMonitor {
 public:
  void on(const PoolChecked& event);
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.watches_);

 private:
  struct Watch {
    StoragePool pool{};       // of the latest check
    std::size_t volumes = 0;  // of the cluster at that check
    Instant since{};          // when that check began
    bool is_checking = false;
    std::optional<PoolAccess> result{};
    CLUSTERD_FIELDS(s.pool, s.volumes, s.since, s.is_checking, s.result);
  };

  void follow(StepContext& context, const std::string& name, const StoragePool& pool);

  std::map<std::string, Watch> watches_;
};

}  // namespace clusterd
