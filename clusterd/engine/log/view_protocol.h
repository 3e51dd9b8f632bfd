// ViewProtocol turns a Corosync membership into an installed view, and decides which log entries
// are applied and which are dropped (R2 to R4, R8 to R10, R12).
//
// After each membership change, every daemon sends a Hello. The member with the best state proposes
// an InstallView, and the first valid one opens an epoch. Members whose state equals the sender's
// follow the log at once. The others first receive a snapshot (snapshot_sender.h).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/engine/cluster/membership/membership.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/log/apply.h"

namespace clusterd {

class ViewProtocol {
 public:
  ViewProtocol() = default;
  // `has_protected_vms` is whether the libvirt hook guarded any VM when the daemon started.
  ViewProtocol(Instant started, bool has_protected_vms)
      : has_protected_vms_(has_protected_vms), last_awake_(started) {}

  // ---- Events. `store` is the condition of the local store, which each Hello reports. ----

  // Opens a new view and sends a Hello.
  void on(StepContext& context, const ViewChanged& event, StoreCondition store);
  // Returns false, and ignores the event, before the first membership.
  [[nodiscard]] bool on(StepContext& context, const QuorumChanged& event);
  // Ignores an amendment from an earlier view, which precedes the sender's Hello of this one.
  void on(NodeId sender, const AmendHello& amendment);
  // Returns true if a late Hello shows that the view was installed from the wrong state. The view
  // is then opened again.
  [[nodiscard]] bool on(StepContext& context, NodeId sender, const ReceivedHello& received,
                        StoreCondition store);
  // Validates the InstallView in `entry`. Returns whether the caller must apply the entry now.
  [[nodiscard]] bool install(StepContext& context, const LogEntry& entry);
  // Takes an entry of the current epoch while this node waits for a snapshot. Keeps it if it
  // follows a SnapshotBarrier, so that it can be applied to that snapshot.
  void buffer(const LogEntry& entry);
  // Returns the entries that followed the snapshot, or nullopt if this node must not use it.
  [[nodiscard]] std::optional<std::vector<LogEntry>> on(StepContext& context,
                                                        const SnapshotArrived& event);
  // Call this after each entry was applied. Ends the daemon if the entry demoted it.
  void on_applied(StepContext& context, bool diverged);
  // Call this at least every max_idle_time(). A much longer gap is a suspension of this node.
  void on_awake(const StepContext& context);
  // A stall of Corosync alone counts as a suspension too.
  void on_group_stalled() { was_suspended_ = true; }

  // Sends what is due: a Hello, an InstallView, or a joiner's Synced. `bootstrap_name` is the name
  // of the cluster that a local client wants to create, or nullptr.
  void reconcile(StepContext& context, StoreCondition store, const std::string* bootstrap_name);

  // ---- Queries ----

  [[nodiscard]] const ViewChanged* view() const { return view_ ? &*view_ : nullptr; }
  [[nodiscard]] const Hellos& hellos() const { return hellos_; }
  [[nodiscard]] bool has_member(const GroupMember& process) const;
  // Returns the epoch of the installed view, or nullopt if none is installed.
  [[nodiscard]] std::optional<Epoch> epoch() const {
    return is_installed() ? std::optional(epoch_) : std::nullopt;
  }
  [[nodiscard]] bool follows_log() const {
    return std::holds_alternative<Following>(phase_) || std::holds_alternative<CaughtUp>(phase_);
  }
  // Returns the longest time that may pass between two InputsDrained steps.
  [[nodiscard]] Duration max_idle_time(const ClusterState& state) const;

  CLUSTERD_FIELDS(s.view_, s.opened_at_, s.phase_, s.epoch_, s.opened_by_, s.hellos_,
                  s.foreign_nodes_, s.hello_sent_at_, s.hello_delivered_, s.has_protected_vms_,
                  s.continuously_quorate_, s.last_awake_, s.was_suspended_, s.unwritable_);

 private:
  struct Stateless {
    CLUSTERD_FIELDS();
  };
  // No valid InstallView has been delivered in this membership.
  struct Forming : Stateless {};
  // A view is installed, but this daemon cannot use its state.
  struct Excluded : Stateless {};
  // This daemon waits for a snapshot.
  struct Joining {
    std::optional<std::uint64_t> barrier;  // of the latest SnapshotBarrier
    std::vector<LogEntry> buffered;        // delivered after that barrier

    CLUSTERD_FIELDS(s.barrier, s.buffered);
  };
  // The snapshot is in use, and this daemon's Synced entry has not been applied yet.
  struct CaughtUp : Stateless {};
  struct Following : Stateless {};

  [[nodiscard]] bool is_installed() const { return !std::holds_alternative<Forming>(phase_); }
  void open_view(StepContext& context, StoreCondition store);
  void send_hello(StepContext& context, StoreCondition store);
  void amend_hello(StepContext& context);
  [[nodiscard]] std::optional<Notice> check(NodeId sender, const InstallView& install) const;
  void enter_view(StepContext& context, NodeId sender, const InstallView& install);
  void form_view(StepContext& context, const std::string* bootstrap_name) const;
  [[nodiscard]] std::vector<std::string> unwritable_nodes() const;
  void propose_bootstrap(StepContext& context, const std::string& name) const;
  void propose_in_turn(StepContext& context) const;
  void admit_late_members(StepContext& context) const;
  [[nodiscard]] InstallView build(const StepContext& context) const;

  std::optional<ViewChanged> view_;
  Instant opened_at_;
  std::variant<Forming, Excluded, Joining, CaughtUp, Following> phase_;
  Epoch epoch_;      // of the last valid InstallView
  Hello opened_by_;  // of the sender of the first valid InstallView
  Hellos hellos_;
  FlatSet<NodeId> foreign_nodes_;  // their Hello named another cluster
  Instant hello_sent_at_;
  bool hello_delivered_ = false;
  bool has_protected_vms_ = false;
  bool continuously_quorate_ = false;  // see Hello
  Instant last_awake_;
  bool was_suspended_ = false;  // since the last installed view; a ring may have formed meanwhile
  bool unwritable_ = false;     // the local store is, so this daemon follows no log (R11)
};

}  // namespace clusterd
