// apply() is the only function that changes the replicated state.
//
// The same state and entry give the same result on every replica. It reads neither the clock nor
// the quorum (R2), and runs no scheduling heuristics (R27). It enforces the safety guards, so that
// neither a planner bug nor a second coordinator can start a VM twice (S1, R5).
#pragma once

#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/model/message.h"
#include "clusterd/model/state.h"

namespace clusterd {

// A log entry as the group delivered it. `digest` covers the sender and the encoded message.
struct LogEntry {
  NodeId sender;
  Message message;
  Digest digest;

  // Returns the node that has written the entry: the sender, or the satellite that it relays for.
  [[nodiscard]] NodeId author() const { return message.author(sender); }

  CLUSTERD_FIELDS(s.sender, s.message, s.digest);
};

struct Applied {
  // Why the entry had no effect, if it had none. The log position advances in either case.
  std::optional<Notice> rejection;
  // Additional information for the client that sent a command.
  std::optional<Notice> note = {};
  // The task that the command has opened, joined or cancelled.
  std::optional<TaskId> task = {};
};

// Applies one entry and advances position.index and position.chain. Cannot fail: an invalid entry
// is rejected. The body must be a log entry. An InstallView must be valid for the current
// membership (engine/cluster/membership), and any other entry must have been delivered in an
// installed view.
Applied apply(ClusterState& state, const LogEntry& entry);

}  // namespace clusterd
