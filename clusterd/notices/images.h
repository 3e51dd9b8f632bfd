// Notices about the images from which volumes are created.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(image_missing, (path, cause), "No node has the image {path}: {cause}");
CLUSTERD_NOTICE(image_only_here, (path, cause),
                "No node can read {path}, which exists on this host. Copy it to the same path on a "
                "node: {cause}");
CLUSTERD_NOTICE(image_rejected, (node, cause), "The image on {node} cannot be used: {cause}");
CLUSTERD_NOTICE(image_differs_from_local, (path, nodes),
                "{path} on {nodes} is not the file that this host has there, or is still being "
                "written. Copy the one that you mean to a node");
CLUSTERD_NOTICE(image_ambiguous, (path, nodes),
                "{path} may not be the same file on {nodes}. Run the command on the node whose "
                "file you mean");
CLUSTERD_NOTICE(image_format_unused, (),
                "`format` describes an `image` or an existing `volume`, and excludes `from`");
CLUSTERD_NOTICE(image_format_contradicts_volume, (volume, format),
                "The volume {volume} has the format {format}. Only a file whose name ends in "
                ".qcow2 has that format, and all other volumes are raw");

}  // namespace clusterd::notice
