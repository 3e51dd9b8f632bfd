// Notices of `clusterctl import`. None of them contains a value that may be secret.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(import_failed, (), "The input has errors. No file was written");
CLUSTERD_NOTICE(import_capacity_invalid, (),
                "Invalid --capacity: expected the memory and the vCPUs, such as 256GiB,64");
CLUSTERD_NOTICE(import_done, (file, vms, devices, omissions),
                "Wrote {file} with {vms:% VM|% VMs} and {devices:% fence device|% fence devices}. "
                "not-translated.txt explains {omissions:% item|% items}. The cluster is unchanged");
CLUSTERD_NOTICE(import_result_invalid, (file),
                "{file} has errors. Correct them before you apply the file");
CLUSTERD_NOTICE(import_copy_secrets, (directory),
                "Copy the files in {directory} to /etc/clusterd/secrets on every node");
CLUSTERD_NOTICE(import_omitted, (file, line, id, reason), "{file}:{line}: {id}: {reason}");

CLUSTERD_NOTICE(import_result_ready, (reviews),
                "Result: no blockers for the cut-over, and {reviews:% topic|% topics} to review");
CLUSTERD_NOTICE(
    import_result_blocked, (blockers),
    "Result: not ready. Resolve the {blockers:blocker|% blockers} before you stop Pacemaker");
CLUSTERD_NOTICE(import_blocker, (topic, examples, more),
                "Blocker: {topic}{examples:?: %}{more:? and % more}");
CLUSTERD_NOTICE(import_review, (topic, examples, more),
                "Review: {topic}{examples:?: %}{more:? and % more}");

// ---- The topics in import_blocker and import_review ----

CLUSTERD_NOTICE(import_topic_no_vm, (), "the CIB has no VM that clusterd can manage");
CLUSTERD_NOTICE(import_topic_pacemaker, (), "features that need a running Pacemaker");
CLUSTERD_NOTICE(import_topic_unfenced, (), "nodes without a fence device");
CLUSTERD_NOTICE(import_topic_secrets, (), "passwords that are not in the CIB");
CLUSTERD_NOTICE(import_topic_drbd, (), "DRBD resources that were not translated");
CLUSTERD_NOTICE(import_topic_mirrors, (), "DRBD resources whose files must leave /etc/drbd.d");
CLUSTERD_NOTICE(import_topic_unmanaged, (), "VMs that would not be recovered");
CLUSTERD_NOTICE(import_topic_resources, (), "resources that would no longer be managed");
CLUSTERD_NOTICE(import_topic_fencing_lost, (), "fence devices, targets and levels left out");
CLUSTERD_NOTICE(import_topic_fencing_changed, (), "changed or unchecked fence devices");
CLUSTERD_NOTICE(import_topic_services, (), "services to start at boot");
CLUSTERD_NOTICE(import_topic_stopped, (), "VMs that may run on no node");
CLUSTERD_NOTICE(import_topic_constraints, (), "constraints and rules left out");
CLUSTERD_NOTICE(import_topic_failback, (), "VMs that no longer return to their preferred node");
CLUSTERD_NOTICE(import_topic_settings, (), "settings left out");

// ---- The reasons in import_omitted ----

CLUSTERD_NOTICE(import_needs_pacemaker, (feature),
                "{feature} depends on a running Pacemaker. Stop using it before the cut-over");
CLUSTERD_NOTICE(import_setting, (name), "the setting {name} was not translated");
CLUSTERD_NOTICE(import_element, (element), "<{element}> was not translated");
CLUSTERD_NOTICE(import_conditional, (), "these settings depend on a rule, and were not translated");
CLUSTERD_NOTICE(import_overridden, (name),
                "this value of {name} was ignored, because an earlier one has the same score");
CLUSTERD_NOTICE(import_resource_unused, (agent),
                "this {agent} resource was not translated. clusterd manages only QEMU VMs that are "
                "not cloned, and OCF resources that start before a VM on its node");
CLUSTERD_NOTICE(import_service, (agent),
                "the clone of {agent} was not translated. Start it at boot on every node");
CLUSTERD_NOTICE(import_vm_unmanaged, (resource),
                "the VM is declared as unmanaged, because it needs {resource}, which clusterd "
                "cannot or must not start");
CLUSTERD_NOTICE(import_maintenance, (),
                "the resource is unmanaged or in maintenance mode, so the VM is declared as "
                "unmanaged and is not recovered after a failure");
CLUSTERD_NOTICE(import_vm_no_node, (),
                "the VM is declared as stopped, because its location constraints allow no node");
CLUSTERD_NOTICE(import_failback, (),
                "Pacemaker returns this VM to its preferred node. To do so, set `failback: auto`");
CLUSTERD_NOTICE(import_constraint, (resources),
                "the constraint was not translated{resources:? for %}");
CLUSTERD_NOTICE(
    import_constraint_attribute, (name),
    "the constraint was not translated, because its attribute {name} has no equivalent");
CLUSTERD_NOTICE(import_rule, (),
                "the rule was not translated. Only comparisons of node names and permanent node "
                "attributes with a fixed score are");
CLUSTERD_NOTICE(import_secret_external, (name, file),
                "cibsecret stores {name} outside the CIB. Write it to {file} on every node");
CLUSTERD_NOTICE(import_secret_in_file, (file),
                "passwd names a file with the password. Copy it to {file} on every node");
CLUSTERD_NOTICE(import_fence_replaced, (plugin, agent),
                "{plugin} was replaced with {agent}. Test it with `clusterctl fence-test`");
CLUSTERD_NOTICE(import_fence_option, (agent, name),
                "the option {name} was left out, because {agent} does not have it");
CLUSTERD_NOTICE(import_fence_agent, (agent, error),
                "the device was not translated, because clusterd cannot use {agent}{error:?: %}");
CLUSTERD_NOTICE(import_fence_unchecked, (agent),
                "the options were not checked, because {agent} does not run on this host");
CLUSTERD_NOTICE(import_fence_disabled, (), "the device is disabled, and was not translated");
CLUSTERD_NOTICE(import_fence_targets, (),
                "the device was not translated, because it has no separate power target for each "
                "node. Set pcmk_host_list or pcmk_host_map");
CLUSTERD_NOTICE(import_fence_unknown_node, (node),
                "the target {node} is not a cluster node, and was not translated");
CLUSTERD_NOTICE(import_fence_not_in_level, (node),
                "the device was not translated for {node}, because no usable level contains it");
CLUSTERD_NOTICE(import_fence_level, (node, device),
                "the level was not translated for {node}, because {device} cannot be used for it");
CLUSTERD_NOTICE(import_node_unfenced, (),
                "the node has no fence device, so its VMs are not recovered if it fails");
CLUSTERD_NOTICE(import_drbd_adopted, (),
                "the resource becomes a mirror. When Pacemaker has stopped, move its file out of "
                "/etc/drbd.d on both nodes");
CLUSTERD_NOTICE(import_drbd_rejected, (reason), "the resource was not translated: {reason}");

// ---- The reasons in import_drbd_rejected ----

CLUSTERD_NOTICE(import_drbd_needs_dump, (),
                "the CIB lacks its devices. Pass the output of `drbdadm dump-xml` with --drbd");
CLUSTERD_NOTICE(import_drbd_not_promoted, (),
                "it is disabled, unmanaged or not promotable, and clusterd would promote it");
CLUSTERD_NOTICE(import_drbd_below_resource, (resource),
                "{resource} uses its device, but a mirror can only be the disk of a VM. Copy each "
                "disk image to a mirror of its own");
CLUSTERD_NOTICE(import_drbd_not_one_vm, (device, vms),
                "{device} is a disk of {vms:% VM|% VMs}, but a mirror belongs to exactly one. If "
                "it holds a file system or a volume group, copy each disk to a mirror of its own");

}  // namespace clusterd::notice
