// HeartbeatMonitor configures this node's heartbeats on shared storage, and reports what it
// observes of the other nodes' heartbeats (R26).
#pragma once

#include <map>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

class HeartbeatMonitor {
 public:
  void on(StepContext& context, const StorageObserved& event);
  // Call this after an entry that changed only one VM, with the position before that entry. Such an
  // entry cannot affect heartbeats, so the next reconcile() may skip its work.
  void skip_entry(StepContext& context, const Position& before);
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.observed_, s.configuration_, s.current_at_);

 private:
  using Statuses = std::map<std::string, StorageStatus>;

  [[nodiscard]] Statuses statuses(const Statuses& reported) const;

  std::map<std::string, StorageObserved> observed_;  // the latest event for each storage
  std::optional<ConfigureHeartbeat> configuration_;  // the latest request to the heartbeat writer
  std::optional<Position> current_at_;  // reconcile() has nothing to do at this log position
};

}  // namespace clusterd
