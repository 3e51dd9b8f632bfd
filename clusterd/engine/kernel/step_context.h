// StepContext is the only interface between a node-local component and the rest of the controller.
// It gives read access to the replica and the membership, and collects the effects and the next
// deadline of the current step. The controller implements the virtual queries from its components;
// a unit test implements them from plain values.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>

#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/engine/kernel/replica_index.h"
#include "clusterd/model/effect.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/model/message.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Identifies this daemon. It does not change while the daemon runs.
struct NodeIdentity {
  NodeId node;
  MachineId machine;
  BootId boot;
  Incarnation incarnation;
  std::uint32_t feature_level = kFeatureLevel;  // the highest level that this daemon supports
  NodeKind kind = NodeKind::voter;

  CLUSTERD_FIELDS(s.node, s.machine, s.boot, s.incarnation, s.feature_level, s.kind);
};

// A proposal that has not been delivered after this time may be sent again.
constexpr Duration kProposalTimeout{2000};

class StepContext {
 public:
  StepContext(const NodeIdentity& self, Instant now);
  virtual ~StepContext();
  StepContext(const StepContext&) = delete;
  StepContext& operator=(const StepContext&) = delete;

  // ---- Identity and time ----

  [[nodiscard]] const NodeIdentity& self() const { return self_; }
  [[nodiscard]] NodeBoot self_boot() const { return {self_.node, self_.boot}; }
  [[nodiscard]] bool is_voter() const { return self_.kind == NodeKind::voter; }
  // Returns the monotonic time of the current step.
  [[nodiscard]] Instant now() const { return now_; }
  // Returns this node's estimate of the cluster time at now() (R15).
  [[nodiscard]] virtual ClusterTime cluster_now() const = 0;

  // ---- The replica ----

  [[nodiscard]] virtual const ClusterState& state() const = 0;
  // The index points into state(), and is valid until the next log entry is applied.
  [[nodiscard]] virtual const ReplicaIndex& index() const = 0;
  [[nodiscard]] const Timers& timers() const { return state().config.cluster.timers; }
  // Returns whether every synced voter has applied the log up to `index` (R1).
  [[nodiscard]] virtual bool stable(LogIndex index) const = 0;
  // Returns whether every synced voter has written the log up to `index` to disk (R11).
  [[nodiscard]] virtual bool durable_everywhere(LogIndex index) const = 0;
  // Returns whether the operation may begin: every synced voter has applied its intent, and has
  // written the log up to ClusterState::durable_floor to disk (R1, R11).
  [[nodiscard]] bool may_begin(const OpId& op) const;

  // ---- Membership ----

  // Returns the latest Corosync membership, or nullptr before the first one.
  [[nodiscard]] virtual const ViewChanged* view() const = 0;
  // Returns the epoch of the installed view, or that of the replica while no view is installed.
  [[nodiscard]] virtual Epoch epoch() const = 0;
  // Returns whether a view is installed and the replica is current enough to apply its entries.
  [[nodiscard]] virtual bool follows_log() const = 0;
  // Returns whether follows_log() holds, this daemon is a synced member, and its replica has not
  // been found to differ from the others (replica/digest_checker.h).
  [[nodiscard]] virtual bool synced() const = 0;
  [[nodiscard]] bool quorate() const;
  // Returns whether this daemon may act on VMs and fence devices: it is synced and quorate (S3).
  [[nodiscard]] bool may_act() const;
  // Returns whether may_act() holds and this node is the coordinator.
  [[nodiscard]] bool is_coordinator() const;

  // ---- This daemon ----

  // Returns whether the watchdog is open and its lease has run out. No operation may begin then,
  // because the other nodes may soon confirm this one dead and start its VMs (R20).
  [[nodiscard]] virtual bool lease_expired() const = 0;
  // Returns whether operations may begin: may_act() holds and the lease has not expired.
  [[nodiscard]] bool may_execute() const { return may_act() && !lease_expired(); }
  // Returns whether this node has lost quorum while the coordinator has not, which a quorum device
  // makes possible. The node then reports the operations that it has not begun as failed, or the
  // others would wait for them forever.
  [[nodiscard]] bool must_decline_operations() const;
  // Returns whether the daemon is shutting down.
  [[nodiscard]] virtual bool stopping() const = 0;
  // Returns the reason why this node cannot take part in the cluster yet, for operators.
  [[nodiscard]] const std::optional<Notice>& waiting() const { return waiting_; }
  void set_waiting(std::optional<Notice> reason);

  // ---- Output ----

  // Appends an effect to those of the current step.
  void emit(Effect&& effect);
  // Inserts an effect at `position`, which is an earlier value of effects().size().
  void emit_at(std::size_t position, Effect&& effect);
  void log(Notice line);
  // Sends a message to the group unconditionally.
  void multicast(Body body);
  // Sends a message unless one with the same deduplication key is in flight, and requests a step
  // for the time at which it may be sent again. Returns whether it was sent now. A message is in
  // flight until it is delivered, the view changes, or kProposalTimeout has passed.
  bool propose(Body body);
  // Returns whether the last message with the deduplication key of `body` has not been applied. It
  // may still be, unless it was lost or rejected. Proposing another one settles that.
  [[nodiscard]] bool is_unsettled(const Body& body) const;
  // Requests an InputsDrained step no later than `at`. Every full round of reconciliation resets
  // the deadline, so a component repeats its request in each round.
  void wake_at(Instant at);
  void wake_at(ClusterTime at);
  // Records that this daemon begins the operation. Returns false if it has done so before, and must
  // not repeat it. That happens after it received an older state in which it is still open (R4).
  [[nodiscard]] bool begin_once(const OpId& op);
  // Returns a number that identifies a libvirt query. It is never 0 and is never reused.
  [[nodiscard]] std::uint64_t next_query_id() { return next_query_id_++; }
  // Returns a new id, in the given reserved epoch, for an operation that has no intent in the log.
  [[nodiscard]] OpId next_local_op(Epoch epoch) { return {epoch, LogIndex(next_local_op_++)}; }

  // ---- For the controller and the replica ----

  // Discards the effects of the previous step and advances now(), which never decreases.
  void begin_step(Instant now);
  [[nodiscard]] const Effects& effects() const { return effects_; }
  [[nodiscard]] Instant deadline() const { return deadline_; }
  void reset_deadline(Instant at) { deadline_ = at; }
  // Records that a message of this daemon was delivered, so that it may be proposed again.
  void proposal_delivered(const Body& body);
  // Records that an entry of this daemon was rejected, and delays the next attempt.
  void proposal_rejected(const Body& body);
  // Forgets all messages in flight. After a new view or epoch, they would not be applied (R2, R4).
  void forget_proposals();

  CLUSTERD_FIELDS(s.self_, s.now_, s.deadline_, s.in_flight_, s.executed_, s.next_query_id_,
                  s.next_local_op_, s.waiting_);

 private:
  NodeIdentity self_;
  Instant now_;
  Instant deadline_;
  std::map<DedupKey, Instant> in_flight_;  // when each message may be sent again
  std::set<OpId> executed_;
  std::uint64_t next_query_id_ = 1;
  std::uint64_t next_local_op_ = 1;
  std::optional<Notice> waiting_;
  Effects effects_;  // of the current step; not part of a checkpoint
};

}  // namespace clusterd
