// Finds the instant of which all VMs of a plan have a recovery point (V9).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the age up to which a shared instant counts as recent.
[[nodiscard]] Duration oldest_instant_age(const RecoveryPlan& plan);

// Returns the newest instant that `observed` lists for every VM of the plan that has a recovery
// point at the standby site. Returns nullopt if there is none, or if the plan declares none.
[[nodiscard]] std::optional<ClusterTime> shared_instant(
    const ClusterState& state, const std::string& name,
    const std::map<VmId, VmReplication>& observed);

// Returns the VMs of the plan that have a recovery point at this site, if it is the standby.
[[nodiscard]] std::set<VmId> recoverable_vms(const ClusterState& state, const std::string& name);

// Returns the request with the point that a failover of a plan with `instant_every` uses by
// default, or a rejection if no instant is known that is recent compared with the VMs' newest
// points. Returns any other request unchanged.
[[nodiscard]] std::variant<SiteCommand, Notice> with_default_point(
    const ClusterState& state, SiteCommand request, const std::map<VmId, VmReplication>& observed);

}  // namespace clusterd
