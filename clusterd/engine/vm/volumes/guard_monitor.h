// GuardMonitor gives this node's port the block devices of the guests, and logs its findings (V18).
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/model/vm/guest_devices.h"

namespace clusterd {

class GuardMonitor {
 public:
  void on(const DevicesGuarded& event);
  void reconcile(StepContext& context);

  CLUSTERD_FIELDS(s.version_, s.devices_, s.due_, s.unanswered_, s.result_);

 private:
  void request(StepContext& context);

  std::uint64_t version_ = 0;      // of the configuration from which `devices_` was listed
  std::set<std::string> devices_;  // of the last request
  Instant due_;
  std::uint32_t unanswered_ = 0;
  std::optional<DevicesGuarded> result_;
};

}  // namespace clusterd
