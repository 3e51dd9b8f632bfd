// Decides which member installs a view, from which state, and whether its InstallView is valid (R3,
// R8 to R10, R13).
//
// After a membership change, each daemon describes its stored state in a Hello. The functions
// depend only on these. Every member receives the same Hellos before the first InstallView, so all
// members reach the same result.
#pragma once

#include <optional>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/event.h"

namespace clusterd {

// A Hello that was delivered in the current view.
struct ReceivedHello {
  Hello hello;
  Incarnation incarnation;

  CLUSTERD_FIELDS(s.hello, s.incarnation);
};
using Hellos = FlatMap<NodeId, ReceivedHello>;

// Returns whether the state of `a` is preferred to that of `b` (R9). The lower id wins a tie.
[[nodiscard]] bool better_state(NodeId a_id, const Hello& a, NodeId b_id, const Hello& b);

// Returns the members with an intact state, best state first. The member at index k may install the
// view after k times hello_timeout (R13).
[[nodiscard]] std::vector<NodeId> view_candidates(const Hellos& hellos);

// Returns whether the state of `winner` is certain to be current (R10). It must be accepted, that
// is, not waiting for `clusterctl recover`. In addition, either a strict majority of the `nodes`
// configured nodes has an intact, accepted state, or a member in the winner's epoch was
// continuously quorate (see continues_quorum).
[[nodiscard]] bool is_trusted(const Hellos& hellos, const Hello& winner, std::size_t nodes);

// Returns whether every voter that is not confirmed dead in `state` is present with its known boot
// and an intact state. No other node can then have a newer state, so the daemon of a last survivor
// can restart without an operator.
[[nodiscard]] bool all_survivors_present(const ClusterState& state, const Hellos& hellos);

// Returns whether the nodes that have sent no Hello or have lost their state could have formed a
// quorum by themselves, with the votes of a quorum device (algorithm lms).
[[nodiscard]] bool absent_nodes_may_be_ahead(const ViewChanged& view, const Hellos& hellos);

// Returns whether no partition can have acted without this node between the two views. That holds
// if the ring has only grown, if a majority stayed with this node, or if the ring has only shrunk
// while this node was running. It always holds for two nodes, because neither acts before the other
// is confirmed dead. `slept` means that this node was frozen for long enough to miss a ring.
[[nodiscard]] bool continues_quorum(const ViewChanged& before, const ViewChanged& now, bool slept);

// Returns an epoch greater than `active` and than every epoch in a Hello from the cluster of
// `sender`. An epoch or operation id that a majority has known is therefore never reused.
[[nodiscard]] Epoch next_epoch(const Hellos& hellos, NodeId sender, Epoch active);

// Returns the epoch in which `install` opens a view. `sender` must have sent a Hello. A trusted
// view uses the next epoch. An untrusted view (R10) jumps beyond any epoch that absent nodes can
// have reached, so that a state which an operator accepts outranks theirs when they return. The
// jump goes to the Unix time in milliseconds, so a later acceptance outranks an earlier one even if
// no member knows of the earlier one.
[[nodiscard]] Epoch opening_epoch(const Hellos& hellos, NodeId sender, const InstallView& install);

// Returns whether a Hello that arrives after the view was installed shows that the wrong state was
// chosen: its sender has a better state (R9), or has already used the view's epoch `active`.
// `opened_by` is the Hello of the member that installed the view.
[[nodiscard]] bool must_reopen_view(const Hello& late, const Hello& opened_by, Epoch active);

// Returns the feature level for this view (R29): the highest level that all daemons support if
// every node of corosync.conf has sent a Hello, and never less than the level that `state` uses. A
// satellite counts with the daemon that attached last.
[[nodiscard]] std::uint32_t common_level(const ViewChanged& view, const Hellos& hellos,
                                         const ClusterState& state);

// Returns whether every member that has sent a Hello has Corosync's option wait_for_all (R8).
[[nodiscard]] bool all_wait_for_all(const ViewChanged& view, const Hellos& hellos);

// Returns the phase in which a daemon enters a view whose state it lacks.
[[nodiscard]] MemberPhase unsynced_phase(const Hello& hello);

// Returns the InstallView that `self` would send at the cluster time `ring`. Members with the same
// state as `self` are synced, and all others have their unsynced_phase(). Members without a Hello
// are joining, and have no boot and no incarnation.
[[nodiscard]] InstallView build_install_view(NodeId self, const ViewChanged& view,
                                             const Hellos& hellos, const ClusterState& state,
                                             ClusterTime ring);

// Returns why the first InstallView of a view is invalid, or nullopt if it is valid.
[[nodiscard]] std::optional<Notice> check_install_view(NodeId sender, const InstallView& install,
                                                       const ViewChanged& view,
                                                       const Hellos& hellos);

// Returns why no new cluster can be created in this view (R10), or nullopt if one can.
[[nodiscard]] std::optional<Notice> check_bootstrap(const ViewChanged& view, const Hellos& hellos);

}  // namespace clusterd
