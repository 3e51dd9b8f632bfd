// Membership: who may install a view, from which state, and when an Activate counts.
//
// Pure functions over the Hellos that the present view delivered (protocol R3, R8-R10, R13).
// Every member sees the same Hellos before the first Activate, so that all decide alike.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/event.h"

namespace clusterd {

// A Hello as delivered in the present view.
struct HeardHello {
  Hello hello;
  Incarnation incarnation;

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.hello, s.incarnation);
  }
};
using Hellos = FlatMap<NodeId, HeardHello>;

// R9: true when `a`'s state is to be preferred to `b`'s; ids break ties, lower is better.
[[nodiscard]] bool better_state(NodeId a_id, const Hello& a, NodeId b_id, const Hello& b);

// Members that may install the view, best state first: intact, of one cluster. The k-th one's
// turn comes after k deadlines (R13).
[[nodiscard]] std::vector<NodeId> candidates(const Hellos& hellos);

// R10: intact and accepted states on a strict majority of `nodes` (configured and nodelist), or
// a member that was synced through an unbroken chain of quorate views, in the winner's history.
[[nodiscard]] bool is_trusted(const Hellos& hellos, const Hello& winner, std::size_t nodes);

// In this state all nodes but some are proven dead, and those are all here, on the boots that it
// knows: nobody else can know more. So the daemon of a last survivor may restart.
[[nodiscard]] bool survivors_are_here(const ClusterState& state, const Hellos& hellos);

// Nodes whose daemons have said nothing in this view, or have lost what they knew, might have acted
// by themselves, with the votes of a quorum device (algorithm lms).
[[nodiscard]] bool silent_may_know_more(const ViewChanged& view, const Hellos& hellos);

// Whether a chain of quorate views goes on from `before` to `now`: nobody can have acted without
// this node's company. The ring has only grown, or most of the nodes stayed with this one; or the
// ring has only become smaller, and this node saw that happen. (Of two nodes neither acts before
// the other one is proven dead.) `slept`: for so long that a ring may have formed without it.
[[nodiscard]] bool goes_on(const ViewChanged& before, const ViewChanged& now, bool slept);

// An epoch greater than `active` and than every one that a member of `sender`'s cluster has said it
// knows. So no epoch, and no operation id, comes twice in what a majority has known.
[[nodiscard]] Epoch next_epoch(const Hellos& hellos, NodeId sender, Epoch active);

// The epoch with which `activate` of `sender`, who has said Hello, opens a view: the next one; or,
// if it is not `trusted` (R10), the first one of a new era, beyond every epoch that hosts who are
// away may have reached. An operator who accepts its state has the last word, whatever they bring
// back: an era begins with the milliseconds since 1970, so a later word is in a greater epoch even
// if nobody here remembers the earlier one (docs/decisions/0023).
[[nodiscard]] Epoch opening_epoch(const Hellos& hellos, NodeId sender, const Activate& activate);

// True if a Hello that comes when the view is active shows that the wrong state opened it: its
// sender knows more (R9), or has been in an epoch that the view believes to be the first to
// use. `opened_by`: what the sender of the opening Activate had said; `active`: the view's epoch.
// All members judge alike, since all have delivered the same.
[[nodiscard]] bool reopens(const Hello& late, const Hello& opened_by, Epoch active);

// The feature level that an Activate of this view puts in use: what every daemon of corosync.conf
// knows if all of them have been heard, and never less than `used`, which is in use (R29).
[[nodiscard]] std::uint32_t common_level(const ViewChanged& view, const Hellos& hellos,
                                         std::uint32_t used);

// The Activate that `self` would send. Members whose state equals its own become synced, all
// others join. Members that said nothing stand in it without boot and incarnation.
[[nodiscard]] Activate build_activate(NodeId self, const ViewChanged& view, const Hellos& hellos,
                                      const ClusterState& state, ClusterTime ring);

// Whether the first Activate of a view counts; empty: it does, otherwise why not.
[[nodiscard]] std::string check_activate(NodeId sender, const Activate& activate,
                                         const ViewChanged& view, const Hellos& hellos);

// Founding (R10): empty, or why no cluster can be founded in this view.
[[nodiscard]] std::string check_founding(const ViewChanged& view, const Hellos& hellos);

// Returns what the node `self` reports about its votes. A disconnected quorum device counts as
// having no votes, because it cannot vote in the next membership.
[[nodiscard]] VoteStatus vote_status(const QuorumFacts& quorum, NodeId self);

}  // namespace clusterd
