// RequestTracker turns the requests of local clients into log entries, and replies when the result
// is durable on every synced member (R11).
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>

#include "clusterd/base/fields.h"
#include "clusterd/engine/admin/commands/request_outcome.h"
#include "clusterd/engine/admin/commands/state_copy.h"
#include "clusterd/engine/cluster/membership/membership.h"
#include "clusterd/engine/kernel/step_context.h"

namespace clusterd {

// A command is proposed again if its Decision (proposal.h) is stale, usually because a competing
// change was admitted first. It is rejected after this many such attempts.
inline constexpr std::uint32_t kMaxStaleProposals = 64;

namespace command_phase {

// The entry has not been applied yet.
struct Proposing {
  bool prepared = false;  // prepare_proposal() has run since the last stale rejection
  bool sent = false;
  std::uint32_t stale_count = 0;
  Instant next_reminder = {};  // for the client, while the command is held back

  CLUSTERD_FIELDS(s.prepared, s.sent, s.stale_count, s.next_reminder);
};

struct Rejected {
  Notice reason;

  CLUSTERD_FIELDS(s.reason);
};

// The entry took effect on this replica.
struct Accepted {
  LogIndex index;
  std::optional<Notice> note;
  bool durable = false;                 // on every synced member
  LogIndex checked = {};                // see evaluate_wait()
  std::optional<Notice> progress = {};  // the last one that the client received
  Instant progress_at = {};

  CLUSTERD_FIELDS(s.index, s.note, s.durable, s.checked, s.progress, s.progress_at);
};

}  // namespace command_phase

class RequestTracker {
 public:
  // `hellos` has each daemon's Hello in the current membership; they show whether `init` may run.
  // `replication` has the ages of the replicas, which are not in the state.
  void on(StepContext& context, const ClientRequest& event, const Hellos& hellos,
          const std::map<VmId, VmReplication>& replication);
  void on(StepContext& context, const ClientGone& event);
  void on(StepContext& context, const FenceTestEnded& event);
  void on(StepContext& context, const SiteContacted& event);
  // Forwards the progress of a migration in the state to the clients that wait for its VM or for
  // the drain of `source`.
  void on(StepContext& context, NodeId source, const CopyProgress& progress);

  // Call this right after an entry that this daemon sent was applied, with the result of apply().
  void on_applied(StepContext& context, const Body& body, const std::optional<Notice>& rejection,
                  const std::optional<Notice>& note, std::optional<TaskId> task = {});
  // Call this before a snapshot replaces the replica. The snapshot may lack entries that only this
  // node had applied, or include some that it has only sent. Their clients get ReplyCode::unknown.
  void on_state_replaced(StepContext& context);

  // Proposes pending commands and replies to finished ones. Call it once no input is queued.
  void reconcile(StepContext& context);

  // Returns the name of the cluster that a client is waiting to create, or nullptr.
  [[nodiscard]] const std::string* bootstrap_name() const {
    return bootstrap_ ? &bootstrap_->name : nullptr;
  }

  CLUSTERD_FIELDS(s.commands_, s.next_command_, s.bootstrap_, s.deciding_since_);

 private:
  using Proposing = command_phase::Proposing;
  using Rejected = command_phase::Rejected;
  using Accepted = command_phase::Accepted;

  struct Command {
    ClientId client;
    Body body;
    WaitCondition condition;
    std::variant<Proposing, Rejected, Accepted> phase;
    ControlReply earlier;      // the merged results of the same client's finished commands
    std::set<VmId> sharing{};  // the VMs whose shared instant a failover uses by default

    CLUSTERD_FIELDS(s.client, s.body, s.condition, s.phase, s.earlier, s.sharing);
  };
  struct BootstrapRequest {
    ClientId client;
    std::string name;

    CLUSTERD_FIELDS(s.client, s.name);
  };

  void request_bootstrap(StepContext& context, ClientId client, const InitCluster& request,
                         const Hellos& hellos);
  void request_vms(StepContext& context, const ClientRequest& event, const VmCommand& request);
  void request_node(StepContext& context, const ClientRequest& event, const NodeCommand& request);
  void request_job(StepContext& context, const ClientRequest& event,
                   std::variant<BackupCommandEntry, Notice> entry, WaitCondition condition);
  void request_plan(StepContext& context, const ClientRequest& event, const SiteCommand& request,
                    const std::map<VmId, VmReplication>& replication);
  // Returns whether a command that has not been applied must not be proposed yet (order_delay).
  [[nodiscard]] static bool holds_back(StepContext& context, Command& command);
  // Returns nullptr, after replying, if this node cannot accept commands now.
  Command* enqueue(StepContext& context, const ClientRequest& event, Body body,
                   WaitCondition condition = {});
  // Decides the next batch of commands. Returns the id below which commands may be sent.
  [[nodiscard]] std::uint64_t prepare_pending(StepContext& context);
  // Returns the final reply, or nullopt if the client must keep waiting.
  [[nodiscard]] static std::optional<ControlReply> poll(StepContext& context, Command& command,
                                                        Accepted& accepted);
  void finish(StepContext& context, std::uint64_t id, const ControlReply& reply);

  std::map<std::uint64_t, Command> commands_;  // by command id
  std::uint64_t next_command_ = 1;
  std::optional<BootstrapRequest> bootstrap_;
  std::optional<Instant> deciding_since_;     // set while a batch needs several steps to decide
  ScratchState scratch_;                      // not part of a checkpoint
  Instant scratch_expires_ = Instant::max();  // not part of a checkpoint
};

}  // namespace clusterd
