// Notices about the declarations of sites and recovery plans, the offers of a home site, and the
// check of a plan at its recovery site.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- Findings in the configuration ----

CLUSTERD_NOTICE(config_site_is_this_cluster, (site),
                "{site} is the name of this cluster. Name a site after the other cluster");
CLUSTERD_NOTICE(config_site_address_invalid, (address),
                "invalid address \"{address}\": expected HOST, HOST:PORT or [IPV6]:PORT");
CLUSTERD_NOTICE(config_allowed_path_invalid, (path),
                "invalid prefix \"{path}\": expected a directory such as /srv/replicas/ or a pool "
                "such as rbd:replicas/, with the final slash");
CLUSTERD_NOTICE(config_allowed_paths_overlap, (path, site),
                "{path} overlaps a path that is allowed for the site {site}");
CLUSTERD_NOTICE(config_unknown_site, (site), "the site {site} is not declared under `sites`");
CLUSTERD_NOTICE(config_vm_in_two_plans, (vm, plan), "{vm} is already in the recovery plan {plan}");
CLUSTERD_NOTICE(config_instant_with_adapter, (),
                "a plan with a storage_adapter cannot have shared instants. Remove one of the two "
                "keys");
CLUSTERD_NOTICE(config_instant_needs_history, (needed),
                "a shared instant would expire before the next one arrives. Set history to at "
                "least {needed}, or shorten instant_every");
CLUSTERD_NOTICE(config_plan_too_large, (vms, size),
                "a plan may have at most {vms} VMs, with {size} of domain XML. Split it");
CLUSTERD_NOTICE(config_vm_not_in_plan, (vm), "{vm} is not in this plan");
CLUSTERD_NOTICE(config_mapping_invalid, (prefix),
                "invalid prefix \"{prefix}\": expected an absolute path, or a source such as "
                "rbd:POOL/");
CLUSTERD_NOTICE(config_after_start_invalid, (),
                "the command must start with the absolute path of a program in the guest");
CLUSTERD_NOTICE(config_dependency_outside_plan, (vm, dependency),
                "{vm} starts after {dependency}, which is not in this plan. At the recovery site, "
                "it starts without waiting for {dependency}");
CLUSTERD_NOTICE(config_journal_decrypted, (vm, disk),
                "the disk {disk} of {vm} is encrypted, but replication writes decrypted blocks of "
                "it to scratch_dir and journal_dir. Keep these directories on encrypted file "
                "systems at both sites");
CLUSTERD_NOTICE(config_not_allowed_for_site, (plan, name, key),
                "the plan {plan} uses {name}, which is not in `{key}`");
CLUSTERD_NOTICE(config_disk_is_plan_file, (file, plan),
                "{file} is a log or a kernel of a VM in the recovery plan {plan}");
CLUSTERD_NOTICE(config_plan_is_received, (plan, site),
                "the recovery plan {plan} is declared at the site {site}. Change it there");
CLUSTERD_NOTICE(config_vm_is_standby, (vm, site),
                "{vm} is a standby VM, and is declared at the site {site}. Change it there");

// ---- Why a recovery site refuses an offer ----

CLUSTERD_NOTICE(offer_malformed, (reason), "The definition is malformed: {reason}");
CLUSTERD_NOTICE(offer_path_not_allowed, (vm, device, location),
                "{vm}: {device} would be {location}, which the recovery site does not allow. Map "
                "it with `disks`, or add it to `allow_paths` there");
CLUSTERD_NOTICE(offer_bridge_not_allowed, (vm, bridge),
                "{vm} would use the network {bridge}, which the recovery site does not allow. Map "
                "it with `bridges`, or add it to `allow_bridges` there");
CLUSTERD_NOTICE(offer_disk_format, (vm, device, format),
                "{vm}: {device} has the format {format}, but only raw and qcow2 are replicated");
CLUSTERD_NOTICE(offer_disk_shareable, (vm, device),
                "{vm}: {device} is shareable or a passed-through LUN, and cannot be replicated");
CLUSTERD_NOTICE(offer_encrypted, (vm, device),
                "{vm}: {device} is encrypted by libvirt. Replication supports that only for "
                "disks, in a plan without a storage adapter");
CLUSTERD_NOTICE(offer_domain_invalid, (vm, reason), "{vm}: the domain XML is invalid: {reason}");
CLUSTERD_NOTICE(offer_plan_name_taken, (plan),
                "The recovery site has another recovery plan named {plan}");
CLUSTERD_NOTICE(offer_vm_taken, (vm),
                "The recovery site has another VM with the name or the UUID of {vm}");
CLUSTERD_NOTICE(offer_vm_has_own_data, (vm),
                "{vm} was removed from the plan, but its disks at the recovery site may have data "
                "that the home site lacks. Add it to the plan again at the home site, and remove "
                "it when its replica is current");

// ---- What a standby VM lacks ----

CLUSTERD_NOTICE(offer_omitted, (vm, parts), "At the recovery site, {vm} runs without: {parts}");
CLUSTERD_NOTICE(offer_omitted_summary, (parts),
                "At the recovery site, one or more VMs run without: {parts}");

// ---- History, and rejected entries ----

CLUSTERD_NOTICE(offer_accepted, (plan, site, changes),
                "The recovery plan {plan} was received from {site}: {changes}");
CLUSTERD_NOTICE(offer_refused, (plan, site, reason),
                "The recovery plan {plan} from {site} was refused: {reason}");
CLUSTERD_NOTICE(offer_outdated, (plan), "The definition of {plan} is not expected now");
CLUSTERD_NOTICE(after_start_succeeded, (vm), "The after_start command of {vm} has succeeded");
CLUSTERD_NOTICE(
    after_start_failed, (vm, plan, reason),
    "The after_start command of {vm}{plan:? in plan %} has failed, and is repeated until it "
    "succeeds: {reason}");
CLUSTERD_NOTICE(after_start_outdated, (), "The after_start command is no longer pending");
CLUSTERD_NOTICE(start_after_command_pending, (vm), "waiting for the after_start command of {vm}");

// ---- The check of a plan ----

CLUSTERD_NOTICE(plan_not_received, (site), "{site} has not received the current definition yet");
CLUSTERD_NOTICE(plan_definition_refused, (reason),
                "The recovery site has refused the current definition. {reason}");
CLUSTERD_NOTICE(plan_no_journal, (site),
                "The recovery site has no `journal_dir` for the site {site}");
CLUSTERD_NOTICE(plan_vm_unplaced, (vm, reason),
                "{vm} could not start at the standby site: {reason}");
CLUSTERD_NOTICE(plan_vm_unready, (vm, node, reason),
                "{vm} would start on {node}, which may not be able to run it: {reason}");
CLUSTERD_NOTICE(plan_starts_blocked, (reason), "No VM can start at the recovery site: {reason}");
CLUSTERD_NOTICE(plan_firmware_not_replicated, (vm),
                "{vm} has UEFI variables or TPM state, which a storage adapter does not replicate");
CLUSTERD_NOTICE(plan_vm_commanded_off, (vm),
                "{vm} was stopped or unmanaged at the recovery site, and would stay off. Run "
                "`clusterctl vm manage {vm}` there");
CLUSTERD_NOTICE(plan_not_checked, (), "The standby site has not checked the plan yet");
CLUSTERD_NOTICE(plan_vm_without_point, (), "it has no recovery point at the standby site");
CLUSTERD_NOTICE(plan_check_passed, (plan, site), "A failover of {plan} to {site} would work");
CLUSTERD_NOTICE(plan_check_failed, (plan, site), "A failover of {plan} to {site} would NOT work:");
CLUSTERD_NOTICE(plan_check_unknown, (plan, site),
                "It is not known whether a failover of {plan} to {site} would work:");
CLUSTERD_NOTICE(plan_replica_unusable, (vm, cause),
                "The replica of {vm} cannot be activated: {cause}");
CLUSTERD_NOTICE(
    plan_replica_unchecked, (vm),
    "The receiving node has not checked the replica of {vm} recently. It may be busy, or "
    "its storage may hang");
CLUSTERD_NOTICE(plan_replica_error, (vm, error), "The replica of {vm} keeps failing: {error}");
CLUSTERD_NOTICE(plan_none_owned, (), "This site owns no recovery plan");
CLUSTERD_NOTICE(plan_problems_omitted, (count), "{count:% more problem|% more problems}");
CLUSTERD_NOTICE(plan_not_declared, (plan), "No recovery plan is named {plan}");
CLUSTERD_NOTICE(plan_site_not_declared, (site), "No site is named {site}");
CLUSTERD_NOTICE(plan_check_not_current, (site),
                "{site} is unreachable, so its last report may be outdated");

}  // namespace clusterd::notice
