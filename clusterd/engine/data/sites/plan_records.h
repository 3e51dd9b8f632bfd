// The changes of a PlanState that the protocol and the operations share.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {

// Returns the names of the members for which `matches(id, member)` holds.
template <class Predicate>
[[nodiscard]] std::vector<std::string> members_where(const ClusterState& state,
                                                     const PlanState& plan, Predicate matches) {
  std::vector<std::string> names;
  for (const auto& [id, member] : plan.vms) {
    if (matches(id, member)) names.push_back(vm_name(state, id));
  }
  return names;
}

// Returns whether the other site's last view answers this site's current question (P2).
[[nodiscard]] bool is_answered(const PeerState& peer);

// Returns the lowest generation above `other` and the plan's own that belongs to this site.
[[nodiscard]] PlanGeneration next_own_generation(const PlanState& plan, PlanGeneration other);

// Records that an operator's confirmation makes this site the owner now. `view` may be nullptr.
void note_confirmation(const ClusterState& state, PlanState& plan, const PlanView* view);
// Returns whether a replica that was not activated has the only data of its VM. `theirs` is the
// other site's member, or nullptr. A new replica would discard its recovery points.
[[nodiscard]] bool is_only_copy(const PlanMember& member, const PlanVm* theirs);

// Returns whether `operation` follows the member's guest: it has made its disks live, or the guest
// had not answered since an earlier operation did.
[[nodiscard]] bool has_arrived_with(const PlanMember& member, const SiteOperation& operation);

// Returns PlanMember::live_disks for a VM whose disks are still live.
[[nodiscard]] std::set<std::string> live_disks_of(const ClusterState& state, const VmId& id);

// Returns the kind of task that an operation is. Precondition: `kind` is not `cancel`.
[[nodiscard]] TaskKind task_kind(SiteOpKind kind);

// Appends an event about disaster recovery to the history.
void record_site_event(ClusterState& state, Notice what, std::optional<VmId> vm = std::nullopt);

// Opens an operation that is named by the current log entry. An open one ends as superseded.
SiteOperation& open_operation(ClusterState& state, const std::string& name, SiteOpKind kind,
                              SitePhase phase);
// Precondition for both: the plan has an open operation.
void enter_phase(ClusterState& state, PlanState& plan, SitePhase phase);
void end_operation(ClusterState& state, const std::string& name, std::optional<Notice> failure,
                   bool cancelled = false);

// Marks the disks of a member as current, and forgets how its last run at this site has ended.
void make_live(ClusterState& state, PlanState& plan, const VmId& id);

}  // namespace clusterd
