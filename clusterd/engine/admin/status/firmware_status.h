// The part of the status about firmware state and stray definitions.
#pragma once

#include "clusterd/model/api/report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Sets `firmware`, `snapshots` and `defined_on`. Linear in the number of nodes.
void report_firmware(const ClusterState& state, const VmId& id, VmReport& report);

// Adds an alarm for each VM whose firmware state cannot follow it, and for each stray definition.
// Precondition: report.vms is complete.
void report_firmware_alarms(const ClusterState& state, StatusReport& report);

}  // namespace clusterd
