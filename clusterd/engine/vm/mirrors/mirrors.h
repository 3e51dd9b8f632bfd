// Pure queries on mirrored disks (model/vm/mirror.h). Other modules reach the mirrors of a VM
// through vm/storage/vm_storage.h. A query about a VM takes constant time if there is no mirror.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

// ---- One mirror ----

// Returns nullptr if the mirror is not declared, or if one of its nodes is unknown.
[[nodiscard]] const Mirror* find_mirror(const ClusterState& state, const std::string& name);

// Returns the node of the other copy. `node` must have a copy.
[[nodiscard]] NodeId peer_of(const Mirror& mirror, NodeId node);

// Returns whether the node has a copy that the log records as current.
[[nodiscard]] bool is_current(const Mirror& mirror, NodeId node);

// Returns the last report of the node's present boot, or nullptr if there is none or it is dead.
[[nodiscard]] const CopyObservation* last_observation(const ClusterState& state,
                                                      const Mirror& mirror, NodeId node);

// Returns the facts that the node's running daemon has observed since the last revision, or
// nullptr. Only these justify a change of the mirror's state.
[[nodiscard]] const MirrorFacts* fresh_facts(const ClusterState& state, const Mirror& mirror,
                                             NodeId node);

// Returns whether the node's facts show another volume than the one that the log records (M8).
[[nodiscard]] bool is_exchanged(const Mirror& mirror, NodeId node, const MirrorFacts& facts);

// Returns whether the node's facts show that DRBD has connected a copy without rebuilding it. It
// does so if a former volume has the generation of the current copy (M7).
[[nodiscard]] bool has_skipped_rebuild(const Mirror& mirror, NodeId node, const MirrorFacts& facts);

// Returns the mirror's VM, or nullptr.
[[nodiscard]] const VmState* vm_of(const ClusterState& state, const Mirror& mirror);

// Returns whether the mirror's VM may be active on the node.
[[nodiscard]] bool is_in_use_on(const ClusterState& state, const Mirror& mirror, NodeId node);

// Returns the plan by which another site's data is written to the mirror, or nullptr.
[[nodiscard]] const PlanState* receiving_plan(const ClusterState& state, const Mirror& mirror);

// Returns whether the node is the receiving node of that plan.
[[nodiscard]] bool receives_replica_on(const ClusterState& state, const Mirror& mirror,
                                       NodeId node);

// Returns whether the node runs a backup job of the mirror's VM.
[[nodiscard]] bool has_job_on(const ClusterState& state, const Mirror& mirror, NodeId node);

// Returns the settings of the node's copy, which must exist.
[[nodiscard]] MirrorSetup mirror_setup(const ClusterState& state, const std::string& name,
                                       NodeId node);

// Returns whether the log and DRBD agree that the node's copy has every acknowledged write (M1),
// and its disk does not hang.
[[nodiscard]] bool is_usable(const ClusterState& state, const Mirror& mirror, NodeId node);

// Returns whether the node's copy is being moved away, and is not needed in place of the other one.
[[nodiscard]] bool is_given_up(const ClusterState& state, const Mirror& mirror, NodeId node);

// Returns whether the node's copy has never been complete, and cannot become so because the other
// one is not usable. Replacing it loses nothing, and may bring a former volume back (M7).
[[nodiscard]] bool is_empty_successor(const ClusterState& state, const Mirror& mirror, NodeId node);

// Returns whether both copies are usable and connected.
[[nodiscard]] bool is_redundant(const ClusterState& state, const Mirror& mirror);

// Returns whether the node has a copy that may have been rolled back, and whose verification is
// running or planned (M8). That needs two usable copies, and ends if the task is cancelled.
[[nodiscard]] bool awaits_verification(const ClusterState& state, const Mirror& mirror,
                                       NodeId node);

// Returns whether the node has a current copy that may have been rolled back (M8).
[[nodiscard]] bool is_doubted(const Mirror& mirror, NodeId node);

// Returns the bytes in which a verification has found the copies to differ, until they are
// repaired. This includes what DRBD has counted during a verification that has not completed.
[[nodiscard]] std::uint64_t differing_bytes(const ClusterState& state, const Mirror& mirror);

// Returns whether the node is to be primary, and has reported since that it is.
[[nodiscard]] bool is_promoted(const ClusterState& state, const Mirror& mirror, NodeId node);

// Returns why is_usable() does not hold, or that is_given_up() does. Otherwise returns nullopt.
[[nodiscard]] std::optional<Notice> unusable_copy(const ClusterState& state,
                                                  const std::string& name, NodeId node);
// Returns why the other copy must not be given up in favor of this node's. Unlike unusable_copy(),
// it requires a report from the daemon that is synced now, because a disk can fail unobserved.
[[nodiscard]] std::optional<Notice> unusable_source(const ClusterState& state,
                                                    const std::string& name, NodeId id);

// Returns why the node's volume cannot mirror that of its peer (M10). Returns nullopt if their
// sector sizes are equal, or if one of them is not known.
[[nodiscard]] std::optional<Notice> sector_conflict(const ClusterState& state,
                                                    const std::string& name, NodeId node);

// Returns whether `own`, the facts of the node, and the last report of its peer show that conflict.
[[nodiscard]] bool has_other_sectors(const Mirror& mirror, NodeId node, const MirrorFacts& own);

// Returns what an operator must repair about the node's copy, or nullopt: a missing module, a
// failed disk or action, a volume that is too small, a manual promotion or a split brain.
[[nodiscard]] std::optional<Notice> copy_problem(const ClusterState& state, const std::string& name,
                                                 NodeId node);

// ---- The mirrors of a VM ----

// Returns the mirrors that a VM had when it left this site, if that is its home and it is still
// away. Its replica is written to them even if its declaration here no longer has them.
[[nodiscard]] std::set<std::string> replica_mirrors(const ClusterState& state, const VmState& vm);
// Returns the sorted names of the declared mirrors that the VM may have open or starts with, or
// to which its replica is written.
[[nodiscard]] std::vector<std::string> mirrors_of(const ClusterState& state, const VmState& vm);

// The start guard (M1). Blocks a start on `node`, and a migration to it, unless it has a usable
// copy of each mirror. It does not depend on which node is primary. A doubted copy also blocks,
// unless the VM is already on its node (M8).
[[nodiscard]] std::optional<Notice> mirror_blocker(const ClusterState& state, const VmState& vm,
                                                   NodeId node);

// Like mirror_blocker(), and also blocks unless `target` is connected to its peer (M5).
[[nodiscard]] std::optional<Notice> mirror_migration_blocker(const ClusterState& state,
                                                             const VmState& vm, NodeId target);

// Blocks opening the VM's mirrors on `node` unless it is promoted and reaches current data. After a
// failure of its own disk, that is the data of its peer.
[[nodiscard]] std::optional<Notice> mirror_access_blocker(const ClusterState& state,
                                                          const VmState& vm, NodeId node);

// Returns whether `node` is Mirror::primary of all mirrors that the VM may have open (M5).
[[nodiscard]] bool is_primary_of_all(const ClusterState& state, const VmState& vm, NodeId node);

// Returns whether `node` has reported that DRBD holds the I/O of one of the VM's mirrors.
[[nodiscard]] bool has_held_writes(const ClusterState& state, const VmState& vm, NodeId node);

}  // namespace clusterd
