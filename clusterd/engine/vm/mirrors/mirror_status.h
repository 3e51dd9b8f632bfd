// Describes mirrors for the status, and raises their alarms.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/api/local_view.h"
#include "clusterd/model/api/mirror_report.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the report of a declared mirror. It uses only DRBD facts that the present daemon of a
// synced member has sent since the mirror's last change. Unless `local.active`, the condition is
// `unknown`. Cannot fail.
[[nodiscard]] MirrorReport report_mirror(const ClusterState& state, const LocalView& local,
                                         const std::string& name);

// Returns the worst protection_of() the mirrors of the VM, or `healthy` if it has none.
[[nodiscard]] MirrorCondition worst_mirror_condition(const ClusterState& state, const VmState& vm);

// Appends a reason for each mirror of the VM that is not healthy.
void explain_mirrors(const ClusterState& state, const LocalView& local, const VmState& vm,
                     std::vector<Notice>& reasons);

// Returns whether the mirror is not healthy for a reason that ends by itself, and that is within
// its time limit: its first copies are being made, or the report about a change is on its way.
[[nodiscard]] bool is_mirror_settling(const ClusterState& state, const MirrorReport& mirror,
                                      ClusterTime now);

// Appends the alarms of a mirror, of which there is at least one unless it is healthy or settling.
// Only a synced node may call it, because some remedies discard data.
void report_mirror_alarms(const ClusterState& state, const MirrorReport& mirror, ClusterTime now,
                          std::vector<Notice>& alarms);

}  // namespace clusterd
