// Notices of the driver, of loading the stored state and of state queries (clusterd/runtime).
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Log lines.
CLUSTERD_NOTICE(corosync_connection_lost, (cause), "Lost the connection to Corosync: {cause}");
CLUSTERD_NOTICE(own_message_invalid, (problem),
                "This daemon created an invalid message and did not send it: {problem}. Report "
                "this as a bug");
CLUSTERD_NOTICE(state_move_aside_failed, (cause), "Cannot move the stored state aside: {cause}");
CLUSTERD_NOTICE(snapshot_unreadable, (size, cause),
                "ERROR: The snapshot of the cluster state ({size}) was not written or sent, "
                "because no daemon could load it ({cause}). Nodes cannot join. If it is too "
                "large, delete VMs; otherwise report a bug");
CLUSTERD_NOTICE(incoming_migration_grant_failed, (vm, cause),
                "Cannot permit the incoming migration of VM {vm}: {cause}");
CLUSTERD_NOTICE(boot_renewal_failed, (cause),
                "Cannot assign a new boot id after the local cleanup: {cause}");

// Why the daemon exits.
CLUSTERD_NOTICE(outbox_overflow, (),
                "Corosync does not accept messages, and the send queue is full");
CLUSTERD_NOTICE(log_append_failed, (cause), "Cannot write the replicated log: {cause}");
CLUSTERD_NOTICE(state_write_failed, (cause), "Cannot write the cluster state: {cause}");
CLUSTERD_NOTICE(state_write_unreadable, (),
                "Cannot write the cluster state: its snapshot would be unreadable");

// Why the stored state is not used.
CLUSTERD_NOTICE(stored_state_too_new, (level, supported),
                "it has feature level {level}, but this clusterd supports only {supported}. "
                "Install the version that ran here before, or a newer one");
CLUSTERD_NOTICE(stored_snapshot_damaged, (cause), "the snapshot is damaged: {cause}");
CLUSTERD_NOTICE(stored_record_damaged, (number, cause), "log record {number} is damaged: {cause}");

// Replies to state queries.
CLUSTERD_NOTICE(query_not_read_only, (), "This request is not a read-only query");
CLUSTERD_NOTICE(query_failed, (cause),
                "clusterd failed to run the query: {cause}. Report this as a bug");
CLUSTERD_NOTICE(history_archive_unreadable, (cause), "Cannot read the history archive: {cause}");
CLUSTERD_NOTICE(main_loop_unresponsive, (),
                "The main loop of clusterd does not respond. Check `journalctl -u clusterd`, or "
                "run the command on another node");
CLUSTERD_NOTICE(cached_state_outdated, (age),
                "The daemon has not responded for {age}. This is the last known state");

}  // namespace clusterd::notice
