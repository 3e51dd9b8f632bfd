// The replicated reports on the hosts' use of the block devices of guests, and their alarms (V18).
// No placement depends on them, because a VM that has worked must still fail over.
#pragma once

#include <optional>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/model/state.h"
#include "clusterd/model/vm/guest_devices.h"

namespace clusterd {

// Records the sender's report. Returns the reason if the entry is rejected.
std::optional<Notice> on(ApplyContext& entry, const DevicesGuarded& body);

// Appends the alarms of the nodes that are not confirmed dead.
void report_guard_alarms(const ClusterState& state, std::vector<Notice>& alarms);

}  // namespace clusterd
