// Notices of `clusterctl vm create`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- The command line ----

CLUSTERD_NOTICE(create_invalid_name, (name),
                "Invalid name \"{name}\": expected up to 63 letters, digits, dots, underscores and "
                "hyphens, beginning with a letter or a digit");
CLUSTERD_NOTICE(create_invalid_size, (option, value),
                "Invalid size \"{value}\" for {option}: expected a multiple of 1MiB with a unit, "
                "such as 4GiB");
CLUSTERD_NOTICE(create_limit_too_low, (limit, option), "{limit} must not be less than {option}");
CLUSTERD_NOTICE(create_needs_disk, (), "The VM has no disk. Use --image, --disk or --iso");
CLUSTERD_NOTICE(create_needs_storage, (),
                "New disks and cloud-init data need --storage, an existing directory that all "
                "nodes share, or --mirrored");
CLUSTERD_NOTICE(create_needs_root, (), "Run `clusterctl vm create` as root on a node");

// ---- Rejections ----

CLUSTERD_NOTICE(create_name_in_use, (vm), "A VM named {vm} already exists. Choose another name");
CLUSTERD_NOTICE(create_file_exists, (path),
                "{path} already exists and was not overwritten. Move it away, or choose another "
                "name for the VM");
CLUSTERD_NOTICE(create_file_unusable, (path, error), "Cannot use {path}: {error}");
CLUSTERD_NOTICE(create_image_packed, (path), "{path} is an archive. Unpack it first");
CLUSTERD_NOTICE(create_image_format, (path, format),
                "{path} has the format {format}. Convert it to qcow2 with `qemu-img convert`, or "
                "write raw:{path} if it is a raw disk");
CLUSTERD_NOTICE(create_image_not_standalone, (path, other),
                "{path} refers to {other}, which the guest could then read. If you trust the "
                "image, merge the two with `qemu-img convert`");
CLUSTERD_NOTICE(create_image_too_large, (path, size),
                "{path} has a size of {size} and cannot shrink. Raise or omit --size");
CLUSTERD_NOTICE(create_disk_busy, (path),
                "{path} is mounted, or is locked by a VM or another program. Stop that use first");
CLUSTERD_NOTICE(create_disk_of_domain, (path, domain),
                "{path} belongs to the libvirt domain {domain}. Adopt or undefine that domain, or "
                "copy the disk with --image");
CLUSTERD_NOTICE(create_not_public_key, (path),
                "{path} is not a file of public SSH keys. Use a file such as id_ed25519.pub");
CLUSTERD_NOTICE(create_step_failed, (error), "Cannot create the VM: {error}");

// ---- Results ----

CLUSTERD_NOTICE(create_dry_run, (files), "These files would be created: {files}");
CLUSTERD_NOTICE(create_done, (vm, files),
                "{vm} was created. Keep these files in version control: {files}");
CLUSTERD_NOTICE(create_outcome_unknown, (vm, declaration, files),
                "{vm} may have been declared, so these files were kept: {files}. Run `clusterctl "
                "apply -f {declaration}` to finish");
CLUSTERD_NOTICE(create_cleanup_failed, (path, error), "Cannot remove {path}: {error}");
CLUSTERD_NOTICE(create_node_not_ready, (vm, node, problem),
                "Warning: {node} is not ready to run {vm}: {problem}");

}  // namespace clusterd::notice
