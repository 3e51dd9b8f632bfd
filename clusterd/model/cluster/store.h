// The local store of the replicated log: its requests and their result.
#pragma once

#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// The reply to SyncLog, InstallState and ProbeStore: the log is durable up to `upto`, or the store
// has failed.
struct StoreSynced {
  LogIndex upto;
  bool ok = false;
  std::string problem;

  CLUSTERD_FIELDS(s.upto, s.ok, s.problem);
};

// Appends the message just delivered to the log on disk, without making it durable.
struct AppendToLog {
  CLUSTERD_FIELDS();
};

// Makes all appended entries durable and replies with StoreSynced{upto}. The controller emits it
// after the AppendToLog and Protect effects of those entries, and before it reports them as durable
// in an Ack.
struct SyncLog {
  LogIndex upto;

  CLUSTERD_FIELDS(s.upto);
};

// Durably replaces the snapshot and the log on disk with the controller's current state, and
// replies with StoreSynced{upto}.
struct InstallState {
  LogIndex upto;

  CLUSTERD_FIELDS(s.upto);
};

// Tests whether a daemon that started now could write the store, and replies with StoreSynced. The
// controller emits it only while the store is unwritable, and so not in use.
struct ProbeStore {
  CLUSTERD_FIELDS();
};

// Moves the state on disk aside, together with the controller's current state, so that a divergence
// can be analysed (R29). The next daemon starts without a state.
struct MoveStateAside {
  CLUSTERD_FIELDS();
};

}  // namespace clusterd
