// Notices about the declarations of mirrors, and about what other operations need from a mirror.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Errors in the configuration.
CLUSTERD_NOTICE(config_mirror_invalid_name, (mirror),
                "\"{mirror}\" cannot be the name of a DRBD resource. Choose another name");
CLUSTERD_NOTICE(config_mirror_value_taken, (mirror),
                "the mirror {mirror} already uses this value. Choose another one");
CLUSTERD_NOTICE(config_mirror_size, (step),
                "expected a size that is a multiple of {step}. It is optional only if both copies "
                "are `existing`");
CLUSTERD_NOTICE(config_mirror_two_nodes, (), "expected two different nodes");
CLUSTERD_NOTICE(config_mirror_copy_unlisted, (node),
                "{node} is not one of the mirror's `nodes`. Remove this entry");
CLUSTERD_NOTICE(config_mirror_invalid_device, (),
                "expected a path below /dev of at most 255 characters, without spaces, quotes or "
                "backslashes");
CLUSTERD_NOTICE(config_mirror_needs_mirroring, (node),
                "{node} has no volume group or no address for this copy. Declare both in "
                "nodes.{node}.mirroring");
CLUSTERD_NOTICE(config_mirror_addresses, (first, second),
                "the copies cannot connect from {first} to {second}. Give the nodes different "
                "addresses of one IP version");
CLUSTERD_NOTICE(config_mirror_bypassed, (disk, mirror, device),
                "{disk} belongs to the mirror {mirror}. Use {device} as the source of the disk");
CLUSTERD_NOTICE(config_mirror_used_twice, (mirror, vm),
                "the mirror {mirror} is already a disk of {vm}. Give each disk its own mirror");
CLUSTERD_NOTICE(config_mirror_disk_type, (mirror),
                "the disk on the mirror {mirror} must have type='block' and must not be shareable");
CLUSTERD_NOTICE(config_mirror_below_disk, (disk, mirror),
                "{disk} would be larger than its mirror. Raise mirrors.{mirror}.size");
CLUSTERD_NOTICE(config_mirror_no_allowed_node, (vm, mirrors),
                "no node that {vm} may run on has a copy of {mirrors:%|each of %}. Change its "
                "placement rules, or move a copy");

// Findings about a change.
CLUSTERD_NOTICE(
    config_mirror_in_use, (mirror, vm),
    "{vm} uses the mirror {mirror}. Remove the disk from that VM, or delete the VM first");
CLUSTERD_NOTICE(config_mirror_minor_fixed, (mirror, number),
                "the minor of {mirror} is {number} and cannot be changed, because it names the "
                "disk");
CLUSTERD_NOTICE(config_mirror_both_moved, (mirror, nodes),
                "the data of {mirror} is on {nodes}. Replace one node at a time");
CLUSTERD_NOTICE(config_mirror_move_unsafe, (node, reason),
                "the copy on {node} cannot be given up, because the other one is not usable: "
                "{reason}");
CLUSTERD_NOTICE(config_mirror_move_differing, (mirror, node),
                "the copies of {mirror} differ, and the one on {node} may be the good one. Choose "
                "a copy with `clusterctl mirror resync {mirror} NODE` first");
CLUSTERD_NOTICE(config_mirror_target_absent, (from, to),
                "the copy on {from} cannot move to {to}, which is not online. If the copy "
                "has been moved before, update this file");
CLUSTERD_NOTICE(config_mirror_holder_needs_copy, (vm, node, mirror),
                "{vm} may be active on {node}, which would have no copy of {mirror}. Migrate or "
                "stop the VM first");
CLUSTERD_NOTICE(config_mirror_copy_open, (mirror, node),
                "a backup job or the replication from another site uses {mirror} on {node}. Wait "
                "for the job, or drain the node");
CLUSTERD_NOTICE(config_mirror_has_overlays, (vm, node),
                "the instant restore of {vm} needs the copy on {node} to merge its overlays. Wait "
                "for the restore, or repeat it with --discard-writes if {node} will not return");
CLUSTERD_NOTICE(
    config_mirror_backing_omitted, (vm, overlay, device),
    "the disk {overlay} of {vm} is an overlay on {device}, but the domain XML does not "
    "name that device. Add its <backingStore>, as `clusterctl config export` writes it");
CLUSTERD_NOTICE(config_mirror_volume_fixed, (mirror, node),
                "the copy of {mirror} on {node} is in use, so its volume group and its devices "
                "cannot be changed. Move the copy to another node first");
CLUSTERD_NOTICE(config_mirror_link_needed, (vm, mirror),
                "{vm} runs without a local copy of {mirror}, so the addresses and the port cannot "
                "be changed. Migrate or stop the VM first");
CLUSTERD_NOTICE(
    config_mirror_reconnects, (mirror),
    "{mirror} has one current copy until it has connected with the new address or port");
CLUSTERD_NOTICE(config_mirror_moves, (mirror, from, to),
                "a copy of {mirror} moves from {from} to {to}. The mirror is unprotected until it "
                "is resynchronized, and the volume on {from} is kept");
CLUSTERD_NOTICE(config_mirror_never_shrinks, (mirror, size),
                "{mirror} keeps its size of {size}, because a mirror never shrinks");
CLUSTERD_NOTICE(config_mirror_volumes_kept, (mirror, nodes),
                "the device of {mirror} is taken down, and its volumes are kept on {nodes}. Remove "
                "them there to free the space");
CLUSTERD_NOTICE(plan_mirrors_without_common_node, (plan),
                "no node has a copy of every mirror of plan {plan}, so its VMs could not be "
                "replicated back to this site. Move the copies, or split the plan");

// Why a node is not eligible, or why an operation waits or fails.
CLUSTERD_NOTICE(excluded_no_mirror_copy, (), "the node has no copy of a mirrored disk");
CLUSTERD_NOTICE(excluded_copy_differs, (mirror),
                "a verification has found that the node's copy of {mirror} differs");
CLUSTERD_NOTICE(excluded_copy_uncompared, (mirror),
                "the node's copy of {mirror} has not been compared with the other one yet");
CLUSTERD_NOTICE(live_mirror_growing, (mirror),
                "the mirror {mirror} has not grown yet. That needs both copies, and room in their "
                "volumes");
CLUSTERD_NOTICE(drain_mirror_needed, (vm, mirror, node),
                "{vm} depends on {node}, which has the only usable copy of {mirror}. Repair the "
                "other copy, or stop the VM");
CLUSTERD_NOTICE(forecast_mirror_lost, (mirror), "the mirror {mirror} would have no usable copy");

}  // namespace clusterd::notice
