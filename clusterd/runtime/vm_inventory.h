// Serves GetVms.
#pragma once

#include "clusterd/model/api/control.h"
#include "clusterd/model/api/inventory_report.h"
#include "clusterd/model/api/report.h"
#include "clusterd/model/api/selector.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the names of the `reports` that match a selector, or why it is invalid.
[[nodiscard]] SelectorMatches match_reported_vms(const std::string& selector,
                                                 const Configuration& config,
                                                 const std::vector<VmReport>& reports);

[[nodiscard]] InventoryVm with_devices(const ClusterState& state, const DeviceLister& lister,
                                       VmReport report);

// Returns the requested VMs of `status` with their devices. `status` must have only the VMs that
// the reader may see; no other VM affects the reply. An invalid selector is ReplyCode::usage.
[[nodiscard]] ControlReply inventory_reply(const GetVms& request, const ClusterState& state,
                                           StatusReport status);

}  // namespace clusterd
