// Notices of `clusterctl vm create`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(create_invalid_name, (name),
                "Invalid name \"{name}\": expected up to 63 letters, digits, dots, underscores and "
                "hyphens, beginning with a letter or a digit");
CLUSTERD_NOTICE(create_invalid_network, (value),
                "Invalid network \"{value}\": expected a bridge and its keys, such as "
                "br0,vlan=20,address=192.0.2.10/24");
CLUSTERD_NOTICE(create_needs_disk, (), "The VM needs --image, --volume, --disk or --iso");
CLUSTERD_NOTICE(create_file_unusable, (path, cause), "Cannot use {path}: {cause}");
CLUSTERD_NOTICE(create_not_public_key, (path),
                "{path} is not a file of public SSH keys, such as ~/.ssh/id_ed25519.pub");
CLUSTERD_NOTICE(create_name_in_use, (vm), "A VM named {vm} already exists. Choose another name");
CLUSTERD_NOTICE(create_cleanup_failed, (path, cause), "Cannot remove {path}: {cause}");
CLUSTERD_NOTICE(create_unfinished, (vm, path),
                "{vm} may not be declared yet. To continue, run `clusterctl apply -f {path}`");
CLUSTERD_NOTICE(
    create_done, (vm, path),
    "{vm} is declared. Keep {path} with your other files, and edit it to change the VM");
CLUSTERD_NOTICE(
    create_node_not_ready, (vm, node, others, problem),
    "Warning: {node} is not ready to run {vm}{others:?, nor are % more nodes}: {problem}");

}  // namespace clusterd::notice
