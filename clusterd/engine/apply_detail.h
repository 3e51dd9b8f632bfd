// The parts of apply, one file a family of entries. Only apply*.cc includes this, and forecast.cc,
// which proves hosts dead in a copy.
#pragma once

#include <string>

#include "clusterd/engine/apply.h"
#include "clusterd/engine/queries.h"

namespace clusterd::apply_detail {

// One entry on its way into the state.
struct Entry {
  ClusterState& state;
  NodeId sender;
  const Message& message;
  OpId id;  // the operation that this entry opens, if it is an intent
  std::string note = {};  // Applied::note
};

// Every handler returns "" when the entry did what it said, otherwise why it did nothing.
std::string on(Entry& entry, const Activate& body);
std::string on(Entry& entry, const Leave& body);
std::string on(Entry& entry, const Mark& body);
std::string on(Entry& entry, const Synced& body);
std::string on(Entry& entry, const Demote& body);
std::string on(Entry& entry, const Establish& body);
std::string on(Entry& entry, const Advance& body);
std::string on(Entry& entry, const Report& body);
std::string on(Entry& entry, const InventoryDone& body);
std::string on(Entry& entry, const StartVm& body);
std::string on(Entry& entry, const StopVm& body);
std::string on(Entry& entry, const OperatePower& body);
std::string on(Entry& entry, const VmClosed& body);
std::string on(Entry& entry, const PowerClosed& body);
std::string on(Entry& entry, const FoundOff& body);
std::string on(Entry& entry, const Condemn& body);
std::string on(Entry& entry, const ChangeConfiguration& body);
std::string on(Entry& entry, const OrderVm& body);
std::string on(Entry& entry, const OrderNode& body);
std::string on(Entry& entry, const AcceptState& body);
std::string on(Entry& entry, const TellWatchdog& body);
std::string on(Entry& entry, const Outlast& body);
std::string on(Entry& entry, const TellStorage& body);
std::string on(Entry& entry, const OrderCluster& body);
std::string on(Entry& entry, const MigrateVm& body);
std::string on(Entry& entry, const AdmitVm& body);

// ---- shared by the handlers ----------------------------------------------------------------

// The host that speaks, if its present daemon is a member of the active view.
std::optional<Host> speaker(const Entry& entry);
// Why this VM may be neither started nor moved by this entry, whichever hosts are meant; empty: it
// may, as far as its hosts allow it. `generation`: on which the intent was planned.
[[nodiscard]] std::string check_run(const Entry& entry, VmId id, Generation generation);
// Takes note of what a host sees of a VM there; the time is that of the entry.
void see(ClusterState& state, VmId id, VmState& vm, const Host& host, Sighting now);
// One part of a live migration has ended. Precondition: is_move, and `host` executes it.
void close_move(Entry& entry, const VmClosed& body, VmState& vm, const Host& host);
void close_leftover(Entry& entry, const VmClosed& body, VmState& vm);
// The copy that a failed migration has left is destroyed, or its host is dead.
void forget_leftover(ClusterState& state, VmId id, VmState& vm);
// What the death of a host means for a migration that it takes part in. False: it is to be treated
// as any other VM of that host.
[[nodiscard]] bool lose_party(ClusterState& state, VmId id, VmState& vm, const Host& dead);
// NodeOrderKind::drain and resume. Precondition: the node is known.
std::string order_maintenance(Entry& entry, const OrderNode& body);
// It may have VMs again, and those come back that are declared to.
void end_maintenance(ClusterState& state, NodeId id);
// VmOrderKind::migrate and stay. Precondition: the VM is known and no tombstone.
std::string order_move(Entry& entry, const OrderVm& body);

// Appends to the history; the oldest events make room. Returns the new one, until the next call.
HistoryEvent& record(ClusterState& state, EventKind kind, std::optional<NodeId> node,
                     std::optional<VmId> vm, std::string text);
// Effects wait until every synced member has made this position durable (R1).
void demand_durable(ClusterState& state);
// Remembers who has fallen silent since this fence of a lost host began.
void note_fallen(ClusterState& state, NodeId id, const PowerOperation& fence);
// Somebody is at work in this host, or will be: it is not switched on any more.
void leave_off(NodeState& node);
// Applies a death proof: condemns the boot, releases what it held, closes what it executed (R16).
// `devices`: what the devices of a fence did. Precondition: the boot is not in the view.
void prove_dead(ClusterState& state, const Host& host, DeathCause cause, std::string detail,
                FlatMap<std::string, Outcome> devices = {});
// Counts a failure of this VM on this node and decides what comes next: again here, elsewhere,
// or slow retries. `away`: not again here. Returns the event that tells of it, as `record` does.
HistoryEvent& count_failure(ClusterState& state, VmId id, VmState& vm, NodeId node,
                            std::string reason, bool away = false);
// How long to wait after the n-th failed attempt (n >= 1): `first`, doubled each time up to `most`.
[[nodiscard]] Duration backoff(Duration first, Duration most, std::uint32_t attempts);
// Removes one holder by evidence, and a tombstone that nobody holds any more.
void release(ClusterState& state, VmId id, const Host& host);
// Recomputes what the view may do after its members, or the proofs about others, changed (R8).
void update_authority(ClusterState& state);
// Turns clean departures whose grace is over into losses.
void expire_departures(ClusterState& state);
void mark_lost(ClusterState& state, NodeId id, bool cold_start);
// This boot is a member, or its node is in the ring and has not said which boot it is (R16).
[[nodiscard]] bool may_be_in_ring(const ClusterState& state, const Host& host);
// Absences are judged from now on: whoever is still missing may be on the way back, so it is looked
// at first and fenced after startup_wait, as at a cold start (R19).
void judge_absences_anew(ClusterState& state);
// Opens a failover record for the losses that happened at this entry, if they held VMs.
void open_failover(ClusterState& state, const FlatSet<NodeId>& lost, ClusterTime ring,
                   NodeId coordinator);
// What members of an earlier view said of a silent host proves nothing in this one (R20).
void forget_outlasted(ClusterState& state);
// "n3 cannot be reached: its watchdog ..."; empty: every armed watchdog hears of a disarm.
[[nodiscard]] std::string still_armed(const ClusterState& state);
// Closes records whose VMs have all arrived or are no longer wanted.
void settle_failovers(ClusterState& state);

}  // namespace clusterd::apply_detail
