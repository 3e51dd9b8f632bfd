// Findings about the limits of a configuration, and about paths that not every operation can use.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(config_more_findings, (first, count),
                "{first}. {count:% more finding|% more findings} of this kind left out");
CLUSTERD_NOTICE(config_errors_left_out, (count),
                "{count:% more error|% more errors} in the files left out. Correct these first");
CLUSTERD_NOTICE(config_request_too_large, (size, limit),
                "the declarations take {size}, but a cluster stores at most {limit}. Declare fewer "
                "VMs, or shorten their XML and their cloud-init data");
CLUSTERD_NOTICE(config_too_many_generated, (count, limit),
                "{count} VMs have no XML of their own, but no cluster can store more than {limit}");

CLUSTERD_NOTICE(
    path_has_character, (character),
    "contains {character}, which a migration, a backup or a restore would not preserve");
CLUSTERD_NOTICE(path_too_long, (bytes, limit),
                "has {bytes} bytes, but more than {limit} cannot be used for the backing file of "
                "a clone or a restore");
CLUSTERD_NOTICE(path_is_relative, (), "does not start with /, so it cannot be backed up");
CLUSTERD_NOTICE(config_path_unusable, (device, problem),
                "the path {device:?of % }{problem}. Rename it");
CLUSTERD_NOTICE(config_path_in_use_unusable, (device, problem),
                "the path {device:?of % }{problem}. Rename it: only a path that has been in use "
                "before is accepted");

}  // namespace clusterd::notice
