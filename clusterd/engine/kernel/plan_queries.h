// Pure queries on the ownership of recovery plans (rules P1-P5).
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns nullptr for an unknown plan. A deleted plan is known until the other site has removed it.
[[nodiscard]] const PlanState* plan_state(const ClusterState& state, const std::string& name);
// Returns whether this site is the owner of the plan, cleared or not.
[[nodiscard]] bool owns_plan(const ClusterState& state, const std::string& name);
// Returns the name of the plan of which the VM is a member, or nullptr. Takes O(plans).
[[nodiscard]] const std::string* plan_of(const ClusterState& state, const VmId& vm);

// Returns whether the site is declared and has credentials.
[[nodiscard]] bool is_paired(const ClusterState& state, const std::string& site);
// Returns whether a node of this site had contact with that site within about kSiteContactTimeout.
[[nodiscard]] bool site_reachable(const ClusterState& state, const std::string& site);
// Returns the other site's last known view of the plan, or nullptr if it has none.
[[nodiscard]] const PlanView* peer_view(const ClusterState& state, const std::string& name);
// Returns what the other site's view contains for a VM, or nullptr. `view` may be nullptr.
[[nodiscard]] const PlanVm* peer_member(const PlanView* view, const VmId& id);
// Returns whether that view lists the VM's disks as the current ones.
[[nodiscard]] bool is_live_at(const PlanView* view, const VmId& id);

// Returns whether the plan has an open operation other than a reprotect. A reprotect allows changes
// of the members, because it would wait forever for a VM that the home site has deleted.
[[nodiscard]] bool is_changing_owner(const PlanState& plan);
// Returns whether none of the plan's VMs may be active at this site, or is being started (P4).
[[nodiscard]] bool is_vacated(const ClusterState& state, const PlanState& plan);
// Returns what the plan allows one of its members.
[[nodiscard]] PlanGate gate_of(const PlanState& plan, const PlanMember& member);
// Returns whether both sites own the plan by confirmations of which neither knew the other, and
// neither is cleared. Only an operator can decide which site has the newer data then (P3).
[[nodiscard]] bool is_disputed(const ClusterState& state, const std::string& name);
// Returns why this site is not cleared for a plan that it owns.
[[nodiscard]] Notice why_not_cleared(const ClusterState& state, const std::string& name);
// Returns why its recovery plan keeps the VM from starting at this site, or nullopt.
[[nodiscard]] std::optional<Notice> plan_blocker(const ClusterState& state, const VmId& id);
// Returns whether the VM's disks at this site are a replica or have diverged.
[[nodiscard]] bool is_away(const ClusterState& state, const VmId& id);
// Returns whether the VM should run, and its plan's `after_start` command has not succeeded yet.
[[nodiscard]] bool after_start_pending(const ClusterState& state, const VmId& vm);

// Begins a new replica of a member, and gives up its recovery points. Its disks may have any
// content, or count as activated. If the plan changes its owner, it must have its new generation.
void restart_replica(const ClusterState& state, const PlanState& plan, PlanMember& member);

// Returns what the standby has of a VM, or nullptr if it does not list the VM. The plan must exist.
[[nodiscard]] const PlanVm* standby_disks(const ClusterState& state, const std::string& name,
                                          const VmId& id);

// Records the times by which reports distinguish a change from a fault. Call it when a plan,
// the other site's view or the existence of a recovery point may have changed.
void note_plan_change(ClusterState& state);
// Copies gate_of() to the plan's VMs. Call it after every change of the plan.
void update_gates(ClusterState& state, const PlanState& plan);
// Changes a copy of the state, for a forecast, as if a failover of the plan had recovered all
// disks.
void assume_ownership(ClusterState& state, const std::string& name);

// Returns the name of the operation, as in `clusterctl site`.
[[nodiscard]] std::string operation_name(SiteOpKind kind);

}  // namespace clusterd
