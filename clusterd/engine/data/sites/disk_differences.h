// The cases in which a VM can start at the other site with other disks than its guest had. Each
// needs an operator's confirmation (V10).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns PlanView::pending_disks.
[[nodiscard]] std::map<VmId, std::set<std::string>> pending_disks(const ClusterState& state,
                                                                  const PlanState& plan);

// These two keep PlanMember::disks_changed up to date. Call the second one before the standby
// declarations `next` of the plan `name` are installed.
void follow_pending_disks(const ClusterState& state, const std::string& name, PlanState& plan);
void follow_offered_disks(ClusterState& state, const std::string& name, const VmDeclarations& next);

// Returns the device keys of the disks that a standby VM has, but that a recovery from its newest
// point would leave out: declared writable ones, and read-only ones that were attached at this
// site. Returns none if `latest` does not name the point's replicas.
[[nodiscard]] std::set<std::string> disks_omitted_by(const ClusterState& state, const VmState& vm,
                                                     const VmReplication& latest);

// Returns the difference that `request` would cause, whether or not it is accepted. Returns nullopt
// if there is none, or if the request would be rejected or only follows an open operation.
[[nodiscard]] std::optional<Notice> disk_difference(const ClusterState& state,
                                                    const SiteCommand& request,
                                                    const std::map<VmId, VmReplication>& observed);

// Returns the disks that `request` would enlarge to the size of their devices, or nullopt. The
// command names them before it begins. Precondition: `request` would be accepted.
[[nodiscard]] std::optional<Notice> size_difference(const ClusterState& state,
                                                    const SiteCommand& request,
                                                    const std::map<VmId, VmReplication>& observed);

}  // namespace clusterd
