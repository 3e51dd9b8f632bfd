// Pure queries on a ClusterState that several engine modules share. A function whose name ends in
// `_blocker` returns the reason why an action is not allowed, or nullopt if it is allowed.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/cluster/node_name.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/state.h"
#include "clusterd/notices/core.h"

namespace clusterd {

// ---- Nodes -------------------------------------------------------------------------------------

[[nodiscard]] inline bool is_satellite(const ClusterState& state, NodeId node) {
  return state.satellites.nodes.contains(node);
}
// Returns true for a satellite that responds to no synced voter. It may also be lost (R41).
[[nodiscard]] bool is_suspect(const ClusterState& state, NodeId node);
// Returns the number of declared nodes that are not satellites. Majorities and leases must use this
// instead of the number of all declared nodes.
[[nodiscard]] std::size_t declared_voters(const ClusterState& state);
// Returns the number of voters in corosync.conf or in the configuration, whichever is larger.
[[nodiscard]] std::size_t voter_count(const ClusterState& state);
// Returns true if a voter is in the ring without its daemon.
[[nodiscard]] bool has_voter_without_daemon(const ClusterState& state);

// Returns the node's daemon in the active view, or nullptr if it is not a member.
[[nodiscard]] const Member* member_of(const ClusterState& state, NodeId node);
// Like member_of, but returns nullptr unless the member is synced.
[[nodiscard]] const Member* synced_member(const ClusterState& state, NodeId node);
// Like synced_member, but returns nullptr for a satellite.
[[nodiscard]] const Member* synced_voter(const ClusterState& state, NodeId node);
// Returns true if this boot is a member of the active view, whether or not it is synced.
[[nodiscard]] bool in_view(const ClusterState& state, const NodeBoot& host);
// Returns the synced voter with the lowest node id that reports quorum, or the lowest one if none
// does. Members can differ in quorum, because a quorum device votes for each one separately.
// Returns nullopt if no member is synced.
[[nodiscard]] std::optional<NodeId> coordinator(const ClusterState& state);

[[nodiscard]] std::optional<NodeId> node_by_name(const ClusterState& state,
                                                 const std::string& name);
// Returns notice::unknown_node for `name`, with the names of all known nodes.
[[nodiscard]] Notice unknown_node_notice(const ClusterState& state, const std::string& name);
// Returns nullptr if the node is unknown or not declared.
[[nodiscard]] const NodeDeclaration* node_declaration(const ClusterState& state, NodeId node);
// Returns the address at which the node receives migrations: the declared one, or else its name.
[[nodiscard]] std::string migration_address(const ClusterState& state, NodeId node);
// Returns true if the node is declared with `role: quorum`, so that it receives no VM and no job.
[[nodiscard]] bool is_quorum_node(const ClusterState& state, NodeId node);
// Returns true if the node is a quorum node, and the last daemon that joined from it has verified
// that the machine has no hypervisor. Only then does no VM wait for it (R5).
[[nodiscard]] bool cannot_run_vms(const ClusterState& state, NodeId node);

// Returns why the node cannot run VMs now, or nullopt if it can.
[[nodiscard]] std::optional<Notice> node_problem(const ClusterState& state, NodeId node);
// Returns the end of the node's quarantine, or nullopt if it is not quarantined. A quarantined node
// (see kUncleanExits) receives VMs only if no other node has capacity.
[[nodiscard]] std::optional<ClusterTime> quarantined_until(const NodeState& node, ClusterTime now);
// Returns true if a VM, or a resource that another node may wait for, may be active on this boot,
// or if it may write replica disks (D6) or a volume (V13).
[[nodiscard]] bool holds_vms(const ClusterState& state, const NodeBoot& host);
// Returns true if the node is in maintenance and holds no VM, so that it is expected to be off.
[[nodiscard]] bool is_fully_drained(const ClusterState& state, NodeId id);
// Returns true if the node's current boot has announced the shutdown of its host.
[[nodiscard]] inline bool is_shutting_down(const NodeState& node) {
  return node.stopping_boot == node.boot;
}

// How long a node may take to come online before its absence raises alarms
// (docs/design/interfaces.md#changes-in-progress).
inline constexpr Duration kNewNodeGrace = std::chrono::minutes(5);
inline constexpr Duration kDaemonStartGrace = std::chrono::seconds(30);

// Returns whether the node was just added or its daemon is just restarting, and that is within its
// time limit. This stays true for the rest of the limit, in which the node sends its first reports.
[[nodiscard]] inline bool is_expected(const NodeState& node, ClusterTime now) {
  return node.expected_until && now < *node.expected_until && !is_shutting_down(node);
}

// Returns true if at least half of the nodes are synced members; `without` is treated as unsynced.
// Every majority of the nodes, as needed to trust a state, then includes one of them (R10).
[[nodiscard]] bool synced_half(const ClusterState& state,
                               std::optional<NodeId> without = std::nullopt);
// Returns true if more than half of the nodes are synced members. Two such sets always overlap,
// however a quorum device votes.
[[nodiscard]] bool synced_node_majority(const ClusterState& state);
// Returns true if synced_half holds and these members have more than half of the votes, including
// the votes that a quorum device casts (R8).
[[nodiscard]] bool synced_vote_majority(const ClusterState& state,
                                        std::optional<NodeId> without = std::nullopt);

// ---- Fencing -----------------------------------------------------------------------------------

// Returns true if this boot is confirmed dead.
[[nodiscard]] bool is_dead(const ClusterState& state, const NodeBoot& host);
// Returns true if the node's last known boot is confirmed dead and that still holds. In an
// untrusted state, a node that was confirmed dead earlier may have booted and started VMs since.
[[nodiscard]] bool counts_as_dead(const ClusterState& state, const NodeState& node);
// Returns true if the last query of the device was made during this boot and returned "on".
[[nodiscard]] bool is_device_verified(const NodeState& node, const std::string& device,
                                      BootId boot);
// Returns true if "off" from the device would confirm that this boot is dead (R17): its last
// definite status was "on", even if later queries have failed.
[[nodiscard]] bool is_off_trusted(const NodeState& node, const std::string& device, BootId boot);
// Returns true if the device reported a successful fence of this boot, but the boot kept running.
// What the device reports is then ignored for the rest of this boot.
[[nodiscard]] bool is_device_untrusted(const NodeState& node, const std::string& device,
                                       BootId boot);
// Returns true if another machine has joined with this node id while the previous boot is not
// confirmed dead. The node's fence devices then refer to the new machine.
[[nodiscard]] bool is_replaced(const ClusterState& state, NodeId node);
// Returns true if node `id` was lost during a fence of the node whose loss is `other`. A miswired
// device may have powered off `id` instead, so the other node may be alive until both are confirmed
// dead (R17).
[[nodiscard]] bool may_be_off_instead(const ClusterState& state, NodeId id, const Loss& other);
// Returns true if the node should lose an even split: another node has the only current copy of a
// VM's mirror, and this one has no such copy. The result cannot change while a view is restricted.
[[nodiscard]] bool yields_split(const ClusterState& state, NodeId node);
// Returns how long after the loss of `target` its fence must wait. The delay is zero except in a
// split two-node cluster, where the side that yields, or else the one with the lower VM priority,
// waits (priority_delay).
[[nodiscard]] Duration fence_delay(const ClusterState& state, NodeId target);
// Checks `fencing.max_per_hour`. Fences in progress count too.
[[nodiscard]] std::optional<Notice> fence_rate_blocker(const ClusterState& state, ClusterTime now);
// Checks that at most a tenth of the satellites, or three, are suspect or lost. Unlike
// `fencing.min_healthy`, this limit does not expire, and counts the losses at a cold start (R41).
[[nodiscard]] std::optional<Notice> satellite_loss_blocker(const ClusterState& state);
// Checks both of these, and that `fencing.min_healthy` of the voters were not recently
// lost. Many simultaneous losses suggest a fault that fencing would make worse (R19).
[[nodiscard]] std::optional<Notice> fence_blocker(const ClusterState& state, ClusterTime now);

// ---- VMs ---------------------------------------------------------------------------------------

// Returns the declared VM with this name, or else a tombstone with this name.
[[nodiscard]] std::optional<VmId> vm_by_name(const ClusterState& state, const std::string& name);
// Returns the name of the VM, or its UUID if the VM is unknown.
[[nodiscard]] std::string vm_name(const ClusterState& state, const VmId& id);
// Returns the VMs that are declared with this `group`.
[[nodiscard]] std::vector<VmId> vms_of_group(const ClusterState& state, const std::string& group);
// Returns nullptr for a tombstone, which is the record of a deleted VM.
[[nodiscard]] const VmDeclaration* vm_declaration(const ClusterState& state, const VmState& vm);
// Returns the VM's settings with its profile and the defaults applied, or nullopt for a tombstone.
[[nodiscard]] std::optional<ResolvedVm> resolved(const ClusterState& state, const VmState& vm);
// Returns true if the policy has a guest agent check or a probe.
[[nodiscard]] bool has_checks(const HealthPolicy& policy);
// Returns the VM's `health` section, even if that has no checks, or the defaults if it has none.
[[nodiscard]] const HealthPolicy& health_settings(const ClusterState& state, const VmState& vm);
// Returns nullptr if the VM has no health checks or is a tombstone.
[[nodiscard]] const HealthPolicy* health_policy(const ClusterState& state, const VmState& vm);

// Returns true if the VM has run and was not stopped by a command or by its declaration.
[[nodiscard]] bool ran_before(const VmState& vm);
// Returns how long the guest may take to shut down before it is destroyed. The declared timeout is
// capped for preempted and unhealthy VMs. It is zero after an I/O error, because a paused guest
// cannot shut down, and if another site owns the VM (P3). Precondition: the VM is declared.
[[nodiscard]] Duration effective_shutdown_timeout(const ClusterState& state, const VmState& vm,
                                                  Cause cause);
// Return the VM's own timeout, or else that of the cluster.
[[nodiscard]] Duration start_timeout(const ClusterState& state, const VmState& vm);
[[nodiscard]] Duration migration_timeout(const ClusterState& state, const VmState& vm);  // 0: none
// Returns migration_timeout(), or kMigrationPeriod if there is none.
[[nodiscard]] Duration migration_period(const ClusterState& state, const VmState& vm);

// Returns true for a domain that runs or is paused, except for an incoming migration.
[[nodiscard]] bool is_active(DomainState state);
// Returns a holder that reported the VM as active, or nullopt.
[[nodiscard]] std::optional<NodeBoot> active_on(const VmState& vm);
// Returns true if this boot is a synced member that has listed its domains. Otherwise its entries
// in VmState::holders are only the last known state.
[[nodiscard]] bool is_reporting(const ClusterState& state, const NodeBoot& host);
// Returns why the VM's domain in this state is paused, or nullopt if it is not paused.
[[nodiscard]] std::optional<Notice> pause_reason(const VmState& vm, DomainState state);
// Returns true for the phases of a live migration.
[[nodiscard]] bool is_migration(VmOpKind kind);
// Returns true if the operation is a migration whose target is `host`.
[[nodiscard]] bool migrates_to(const VmOperation& operation, const NodeBoot& host);
// Returns true if `host` executes the operation or is the target of the migration.
[[nodiscard]] bool takes_part(const VmOperation& operation, const NodeBoot& host);

// Returns true if a newly declared VM may already run on the node: the node is in the Corosync
// ring, or it left without a clean shutdown and is not confirmed dead. See also cannot_run_vms().
[[nodiscard]] bool may_run_unreported_vms(const ClusterState& state, NodeId node);
// Returns a notice that names a node which may already run the VM and has not yet reported whether
// it does, or nullopt. The VM must not be started before that report (R5).
[[nodiscard]] std::optional<Notice> missing_report(const ClusterState& state, const VmId& id,
                                                   const VmState& vm);
// Returns a node that may run the newly declared VM, and has no daemon that could report it.
[[nodiscard]] std::optional<NodeId> absent_possible_host(const ClusterState& state,
                                                         const VmState& vm);
// Returns true if the node listed the domain as undeclared, or if its list was truncated.
[[nodiscard]] bool had_undeclared(const NodeState& node, const VmId& vm);

// A domain that runs on a node of the ring but is not declared.
struct Undeclared {
  NodeId node;
  VmId vm;
  UndeclaredDomain domain;
};
// Returns the undeclared domains, sorted by node and then by VM.
[[nodiscard]] std::vector<Undeclared> undeclared_domains(const ClusterState& state);

// ---- The cluster -------------------------------------------------------------------------------

// Blocks actions on VMs unless the state is accepted and the view is committed (R8, R10).
[[nodiscard]] std::optional<Notice> view_blocker(const ClusterState& state);
// Like view_blocker, and also blocks while the cluster is disarmed (R28).
[[nodiscard]] std::optional<Notice> start_blocker(const ClusterState& state);
// Returns true if there is no start_blocker.
[[nodiscard]] bool may_start(const ClusterState& state);
// Blocks a drain of `nodes` if Corosync would lose quorum with these and all drained nodes off.
[[nodiscard]] std::optional<Notice> drain_blocker(const ClusterState& state,
                                                  const FlatSet<NodeId>& nodes);
// Returns true if a node of the ring is shutting down, and the members that are not would have no
// quorum, as when a UPS shuts down all hosts. VMs that moved now would only pile up on the last
// hosts.
[[nodiscard]] bool is_cluster_powering_off(const ClusterState& state);
// Returns why the VMs of a node that is shutting down stay there, or nullopt if they leave or the
// node is not shutting down. The shutdown must not wait for any of these reasons to end.
[[nodiscard]] std::optional<Notice> shutdown_drain_blocker(const ClusterState& state, NodeId node);
// Returns notice::cluster_disarmed, or nullopt if the cluster is armed.
[[nodiscard]] std::optional<Notice> disarm_notice(const ClusterState& state);
// Returns notice::cluster_shut_down, or nullopt if the cluster is not shut down.
[[nodiscard]] std::optional<Notice> shutdown_notice(const ClusterState& state);

// Sets `next` to `at` if it is unset or later.
inline void keep_earliest(std::optional<ClusterTime>& next, ClusterTime at) {
  if (!next || at < *next) next = at;
}

// Returns a notice if the VM was last active on a node that no longer reports it.
[[nodiscard]] std::optional<Notice> unconfirmed_notice(const ClusterState& state,
                                                       const VmState& vm);

}  // namespace clusterd
