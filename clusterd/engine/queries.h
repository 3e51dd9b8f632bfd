// Questions about one ClusterState that several parts of the engine ask. Pure; no side effects.
#pragma once

#include <optional>
#include <string>

#include "clusterd/model/node_name.h"
#include "clusterd/model/resolve.h"
#include "clusterd/model/state.h"

namespace clusterd {

// The member of the active view on this node, or nullptr.
[[nodiscard]] const Member* member_of(const ClusterState& state, NodeId node);
// The same, but only if it is synced.
[[nodiscard]] const Member* synced_member(const ClusterState& state, NodeId node);
[[nodiscard]] bool is_dead(const ClusterState& state, const Host& host);
// Proven dead, by a word that still counts: whom a state in doubt called dead before may have come
// back since, and run VMs.
[[nodiscard]] bool counts_as_dead(const ClusterState& state, const NodeState& node);
// The device was asked last while this boot was a member, and said "on".
[[nodiscard]] bool is_calibrated(const NodeState& node, const std::string& device, BootId boot);
// "On" was its last answer, though it may not have answered since: its "off" proves a death (R17).
[[nodiscard]] bool off_counts(const NodeState& node, const std::string& device, BootId boot);
// It has claimed to have switched this boot off, which lived on: nothing that it says of it counts.
[[nodiscard]] bool is_refuted(const NodeState& node, const std::string& device, BootId boot);
// Another machine has joined under the node id of this one, which is not proven dead: what its
// fence devices say is said of the other machine.
[[nodiscard]] bool is_replaced(const ClusterState& state, NodeId node);
// The host is in the active view, with or without a synced daemon.
[[nodiscard]] bool in_view(const ClusterState& state, const Host& host);
[[nodiscard]] std::optional<NodeId> node_by_name(const ClusterState& state,
                                                 const std::string& name);
// "there is no node n7; known are n1, n2". `names`: one, or several in a list.
[[nodiscard]] std::string no_such_node(const ClusterState& state, const std::string& names);
// A declared VM; else one that is deleted and still held.
[[nodiscard]] std::optional<VmId> vm_by_name(const ClusterState& state, const std::string& name);
[[nodiscard]] const NodeDeclaration* node_declaration(const ClusterState& state, NodeId node);
// The VMs that are declared to belong to this group.
[[nodiscard]] std::vector<VmId> vms_of_group(const ClusterState& state, const std::string& group);
[[nodiscard]] const VmDeclaration* vm_declaration(const ClusterState& state, const VmState& vm);
// nullopt for a tombstone.
[[nodiscard]] std::optional<ResolvedVm> resolved(const ClusterState& state, const VmState& vm);

// What its guest is asked; nullptr: nothing, or it is a tombstone.
[[nodiscard]] const HealthPolicy* health_policy(const ClusterState& state, const VmState& vm);

// What the cluster is asked to do with this VM: the operator's order, else the file's word. A
// deleted VM is ignored. While the cluster is shut down, what should run counts as stopped.
[[nodiscard]] DesiredState desired(const VmState& vm);
// True when it should run and nothing but placement and time stands against it. False for a held
// VM.
[[nodiscard]] bool should_run(const VmState& vm);
// How long its guest may take to shut down before it is destroyed: what is declared, or less if it
// is stopped to make room (timers.preempt_timeout) or is unhealthy (timers.unhealthy_timeout); none
// without its disk, as it stands still. Precondition: the VM is declared.
[[nodiscard]] Duration shutdown_patience(const ClusterState& state, const VmState& vm, Cause cause);
// It ran, and it was not by order or declaration that it stopped: people miss it.
[[nodiscard]] bool ran_before(const VmState& vm);
// A host that reported it active (running or paused, but not an incoming migration).
[[nodiscard]] std::optional<Host> active_on(const VmState& vm);
[[nodiscard]] bool is_active(DomainState state);
// Why a VM in this state stands still, for people; empty: it does not.
[[nodiscard]] std::string pause_reason(DomainState state);

// The lowest synced member that has a quorum, by its own last word: it plans. An arbiter may vote
// for the others alone. If none has one, the lowest. nullopt without an active view.
[[nodiscard]] std::optional<NodeId> coordinator(const ClusterState& state);
// Why this node can run nothing now, for people; empty: it can.
[[nodiscard]] std::string host_problem(const ClusterState& state, NodeId node);
// Why this view may do nothing to VMs, for people: not established, not accepted; empty: it may.
[[nodiscard]] std::string view_brake(const ClusterState& state);
// True when VMs may be started at all: the view is established, the state accepted, the cluster
// armed.
[[nodiscard]] bool may_start(const ClusterState& state);
// Why may_start is false, for people; empty when it is true.
[[nodiscard]] std::string start_brake(const ClusterState& state);
// Why these nodes may not be drained besides those that are, for people: Corosync would lose its
// quorum if all of them were off at once; empty: they may.
[[nodiscard]] std::string drain_brake(const ClusterState& state, const FlatSet<NodeId>& nodes);
// "the cluster is disarmed (WHY): ..."; empty: it is armed.
[[nodiscard]] std::string disarm_text(const ClusterState& state);
// "the cluster is shut down: ..."; empty: it is not.
[[nodiscard]] std::string shutdown_text(const ClusterState& state);
// At least half of the nodes are synced members, not counting `without`: then the others are no
// strict majority, and no state of theirs can be trusted without one of these (R10).
[[nodiscard]] bool synced_half(const ClusterState& state,
                               std::optional<NodeId> without = std::nullopt);
// More than half of the nodes: two such sets always have one in common, whatever an arbiter does.
[[nodiscard]] bool synced_most(const ClusterState& state);
// So are more than half of the votes, a cast device vote included (R8).
[[nodiscard]] bool synced_majority(const ClusterState& state,
                                   std::optional<NodeId> without = std::nullopt);
// Returns why `fencing.per_hour` allows no further fence now, or an empty string if it allows one.
// Open fences count, too.
[[nodiscard]] std::string too_many_fences(const ClusterState& state, ClusterTime now);
// Why no lost host may be fenced now (`fencing.per_hour`, `fencing.min_healthy`), for people;
// empty: it may (S6).
[[nodiscard]] std::string fence_brake(const ClusterState& state, ClusterTime now);

// How long after its loss this host is not to be fenced yet: zero, but for the lesser of two nodes
// that have lost each other (priority_delay).
[[nodiscard]] Duration fence_delay(const ClusterState& state, NodeId target);
// Until when the node is in quarantine, as it went without a goodbye three times within an hour
// (flapping); nullopt: it is not. It gets VMs only when nothing else has room.
[[nodiscard]] std::optional<ClusterTime> quarantined_until(const NodeState& node, ClusterTime now);

// Some VM may be active on this host.
[[nodiscard]] bool holds_vms(const ClusterState& state, const Host& host);
// A fence of the other one may have hit this lost host, by a device that is wired to it: the other
// one may live until both are proven dead (R17).
[[nodiscard]] bool may_be_off_instead(const ClusterState& state, NodeId id, const Loss& other);
// Drained, and switched off to be worked on: nobody misses it.
[[nodiscard]] bool is_at_rest(const ClusterState& state, NodeId id);
// It is a part of a live migration.
[[nodiscard]] bool is_move(VmOpKind kind);
// The host executes the operation, or is the target of the migration.
[[nodiscard]] bool takes_part(const VmOperation& operation, const Host& host);
// A new VM may run there already, and nobody has told of it: its Corosync is in the ring, or it was
// lost without a goodbye and is not proven dead.
[[nodiscard]] bool may_run_unasked(const ClusterState& state, NodeId node);
// Which node may already run this VM and has not yet said whether it does, and what to do about it,
// for people: until then nobody starts the VM. Empty: all have said it.
[[nodiscard]] std::string unreported(const ClusterState& state, const VmId& id, const VmState& vm);
// It told that it runs this domain, or more domains than it can tell, while nobody had declared it.
[[nodiscard]] bool had_undeclared(const NodeState& node, const VmId& vm);

// Moves the time of a planner's next look forward to `at`, if that is earlier.
inline void sooner(std::optional<ClusterTime>& next, ClusterTime at) {
  if (!next || at < *next) next = at;
}

}  // namespace clusterd
