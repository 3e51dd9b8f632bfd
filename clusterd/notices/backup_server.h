// Notices about append-only repositories, their server, and changes of retention.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// The configuration.
CLUSTERD_NOTICE(repository_login_invalid, (),
                "RESTIC_REST_PASSWORD needs a location with TLS and a user, such as "
                "rest:https://user@host:8000/");
CLUSTERD_NOTICE(repository_append_only_invalid, (),
                "only a repository on a REST server can be append-only. Use a location such as "
                "rest:https://user@host:8000/");
CLUSTERD_NOTICE(retention_shortened, (keys),
                "this change shortens the retention ({keys}). The next prune may remove restore "
                "points that are kept now");
CLUSTERD_NOTICE(retention_not_applied, (repository),
                "these rules have no effect, because {repository} is append-only. Set the "
                "retention on its server, with `clusterctl backup-server prune`");
CLUSTERD_NOTICE(repository_no_longer_append_only, (),
                "the cluster will prune this repository, and may remove restore points that its "
                "server keeps now");
CLUSTERD_NOTICE(point_history_shortened, (before, after),
                "this change shortens the time for which recovery points are kept from {before} "
                "to {after}. Older points may be removed at once");

CLUSTERD_NOTICE(repository_append_only, (repository),
                "the repository {repository} is append-only, so the cluster cannot remove restore "
                "points from it. Run `clusterctl backup-server prune` on its server");

// clusterctl doctor.
CLUSTERD_NOTICE(doctor_append_only_ok, (repository),
                "The server of {repository} has refused to delete and to overwrite a file");
CLUSTERD_NOTICE(doctor_append_only_violated, (repository, requests),
                "The repository {repository} is declared append-only, but its server has not "
                "refused these requests: {requests}. Any node can destroy its restore points. "
                "Start the server with --append-only");

// clusterctl backup-server.
CLUSTERD_NOTICE(server_pruned, (points), "Removed {points:% restore point|% restore points}");
CLUSTERD_NOTICE(server_would_prune, (points),
                "A prune would remove {points:% restore point|% restore points}");
CLUSTERD_NOTICE(server_pulled, (points), "Copied {points:% restore point|% restore points}");
CLUSTERD_NOTICE(server_quarantined, (files, directory),
                "Moved {files:% file|% files} aside{directory:?, to %}");
CLUSTERD_NOTICE(server_file_unhandled, (file, cause), "Cannot verify or move {file}: {cause}");
CLUSTERD_NOTICE(server_quarantine_incomplete, (files),
                "The quarantine is incomplete: {files:% entry remains|% entries remain} in the "
                "repository. Remove the cause, and repeat the command");
CLUSTERD_NOTICE(server_prune_stopped, (),
                "Nothing was removed, because a node may have forged files. After a break-in, run "
                "`clusterctl backup-server quarantine`. If a time, a manifest or a key has a "
                "harmless explanation, repeat the prune with --accept");
CLUSTERD_NOTICE(server_point_duplicated, (file, arrived, point),
                "{file}, which arrived at {arrived}, claims to be part of the restore point "
                "{point}, which already existed");
CLUSTERD_NOTICE(
    server_point_postdated, (file, arrived, point),
    "{file}, which arrived at {arrived}, dates the restore point {point} in the future");
CLUSTERD_NOTICE(server_point_backdated, (file, arrived, point),
                "{file}, which arrived at {arrived}, dates the restore point {point} before one "
                "that had arrived earlier");
CLUSTERD_NOTICE(server_point_empty, (file, arrived, point),
                "{file}, which arrived at {arrived}, seals the restore point {point}, which has no "
                "valid manifest");
CLUSTERD_NOTICE(server_key_added, (file, arrived),
                "{file}, which arrived at {arrived}, is an additional key of the repository");
CLUSTERD_NOTICE(
    server_file_misplaced, (file, arrived),
    "{file}, which arrived at {arrived}, has a place, a type or a size that restic does "
    "not use");
CLUSTERD_NOTICE(server_index_false, (arrived, detail),
                "An index file that arrived at {arrived} or later does not match the stored data: "
                "{detail}");

}  // namespace clusterd::notice
