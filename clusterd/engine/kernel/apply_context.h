// The context and the helpers that the handlers of all log entries share.
//
// Each engine folder declares its handlers in its own header, in the form
//   std::optional<Notice> on(ApplyContext& entry, const SomeEntry& body);
// A handler returns nullopt if it applied the entry, and the reason if it rejected the entry.
#pragma once

#include <cstdint>
#include <optional>
#include <variant>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/message.h"

namespace clusterd {

// What membership and fencing establish about nodes. They call these functions in the middle of an
// entry, so that the later areas can react although they cannot be called from there. None of the
// functions can fail.
struct NodeObserver {
  // The boot is confirmed dead. `cause` is that of the next start of its VMs.
  void (*boot_died)(ClusterState& state, const NodeBoot& host, Cause cause);
  // The node has joined with a boot that was not known before.
  void (*boot_joined)(ClusterState& state, NodeId node);
  // ClusterState::view has changed. `restarted` means that the state may have missed entries.
  void (*view_installed)(ClusterState& state, bool restarted);
};

// The log entry that is being applied, and the state that it changes.
struct ApplyContext {
  ClusterState& state;
  const NodeObserver& observer;
  NodeId sender;  // for a relayed entry, the satellite
  const Message& message;
  OpId id;                          // names the operation that the entry opens, if it is an intent
  std::optional<Notice> note = {};  // becomes Applied::note
  std::optional<TaskId> task = {};  // becomes Applied::task
};

// Returns the sender's boot, or nullopt if the daemon that sent the entry is not a member of the
// active view.
[[nodiscard]] std::optional<NodeBoot> sending_member(const ApplyContext& entry);

// Returns the boot that sent a report about the VM `id`, or the reason to reject the report: the
// sender is not a member, the sender is confirmed dead, or the VM is not in ClusterState::vms.
[[nodiscard]] std::variant<NodeBoot, Notice> reporting_host(const ApplyContext& entry, VmId id);

// Appends an event to the history, and drops the oldest one beyond kHistoryLimit. The returned
// reference is valid until the next call.
HistoryEvent& record(ClusterState& state, EventKind kind, std::optional<NodeId> node,
                     std::optional<VmId> vm, Notice what);

// Raises the durable floor to the current entry: no operation begins until every synced member has
// written the log up to here to disk (R1, R11).
void demand_durable(ClusterState& state);

// Returns the delay after `attempts` failures (at least 1): `first`, doubled for each further
// failure, and at most `limit`.
[[nodiscard]] Duration backoff(Duration first, Duration limit, std::uint32_t attempts);

// Removes a holder of a VM. The caller must have evidence that the VM is not active there (R5).
// Erases the VM if it is an unused tombstone, which invalidates references to it.
void release_holder(ClusterState& state, VmId id, const NodeBoot& holder);

// Returns whether the VM is deleted (a tombstone), and has no holder, stale_target, secondary or
// hold (hold.h).
[[nodiscard]] bool is_unused_tombstone(const VmState& vm);

// Erases an unused tombstone. One that has a restore is erased at the end of the entry instead,
// when that restore has its result.
void erase_unused_tombstone(ClusterState& state, VmId id);

}  // namespace clusterd
