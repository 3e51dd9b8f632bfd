// The notices of `clusterctl backup files`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(ctl_files_failed, (detail), "Cannot read the files of the restore point: {detail}");
CLUSTERD_NOTICE(ctl_files_not_found, (path, filesystems),
                "{path} was not found{filesystems:? in the file systems %}");
CLUSTERD_NOTICE(ctl_files_unknown_filesystem, (name, filesystems),
                "The restore point has no readable file system {name}{filesystems:?; it has %}");
CLUSTERD_NOTICE(ctl_files_ambiguous, (path, filesystems),
                "{path} exists in the file systems {filesystems}. Select one with --filesystem");
CLUSTERD_NOTICE(ctl_files_volume_unsupported, (volume, type),
                "{volume} ({type}) was not searched, because it cannot be read");
CLUSTERD_NOTICE(ctl_files_needs_guestfish, (volume, type),
                "{volume} ({type}) was not searched. Install the package guestfish");
CLUSTERD_NOTICE(ctl_files_volume_failed, (volume, detail), "{volume} was not searched: {detail}");
CLUSTERD_NOTICE(ctl_files_crash_consistent, (point),
                "The restore point {point} was not quiesced, so recent changes may be only in a "
                "journal. Use --replay-journal to include them");
CLUSTERD_NOTICE(ctl_files_missing, (files),
                "{files:% file or directory|% files or directories} could not be extracted");
CLUSTERD_NOTICE(ctl_files_extracted, (files, size, destination, skipped),
                "Extracted {files:% file|% files} ({size}) to {destination}{skipped:?; skipped % "
                "devices, sockets or pipes}");

}  // namespace clusterd::notice
