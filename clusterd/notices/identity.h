// Notices about the identity of a VM that is declared for the first time.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- Situations that need a decision ----

CLUSTERD_NOTICE(identity_trace, (uuid, nodes, volumes, repositories),
                "{uuid}{nodes:?, a domain on %}{volumes:?, with the volumes %}"
                "{repositories:?, with restore points in %}");
CLUSTERD_NOTICE(identity_found, (vm, traces),
                "A VM named {vm} exists that this cluster does not know: {traces:*; }");
CLUSTERD_NOTICE(identity_ambiguous, (vm, traces),
                "The name {vm} does not identify one VM: {traces:*; }");
CLUSTERD_NOTICE(identity_maybe_renamed, (vm, traces),
                "No volume is named after {vm}, but it may have been renamed. The storage has VMs "
                "that no file declares, such as {traces:*; }");
CLUSTERD_NOTICE(identity_storage_unlisted, (vm, storage, detail),
                "The storage {storage} may have disks of {vm}, but no node could list it: "
                "{detail}");
CLUSTERD_NOTICE(identity_maybe_replicated, (vm, site),
                "The site {site} may have a replica of {vm}, whose UUID `clusterctl get vm {vm} -o "
                "yaml` shows there");

// ---- Errors ----

CLUSTERD_NOTICE(identity_adopt_or_new, (situation, vm),
                "{situation}. To take it over with its data, add --adopt {vm}. For another, new "
                "VM, add --new {vm}");
CLUSTERD_NOTICE(identity_uuid_or_new, (situation, vm),
                "{situation}. To take over an existing VM, add --adopt {vm}=UUID. For a new VM, "
                "add --new {vm}");
CLUSTERD_NOTICE(identity_nothing_to_adopt, (vm),
                "No domain, volume or restore point of {vm} was found. Give its UUID with --adopt "
                "{vm}=UUID");
CLUSTERD_NOTICE(identity_invalid_choice, (text),
                "Invalid choice \"{text}\": --adopt and --new take a VM of the files, each VM "
                "once, and --adopt also VM=UUID");
CLUSTERD_NOTICE(identity_already_set, (vm, uuid),
                "{vm} has the UUID {uuid} already, so --adopt cannot give it another one");
CLUSTERD_NOTICE(identity_other_disk, (used, declared),
                "The existing domain has the disk {used}, and would get {declared} at its next "
                "start. Name its disk with `storage` and `volume`, give a mirror its former "
                "`minor`, or declare the VM with its own XML");

// ---- Warnings and results ----

CLUSTERD_NOTICE(identity_has_predecessor, (vm, traces),
                "{vm} is a new VM, and gets nothing of the deleted one: {traces:*; }. To declare "
                "that one again instead, add --adopt {vm}");
CLUSTERD_NOTICE(identity_place, (kind, name), "the {kind} {name}");
CLUSTERD_NOTICE(identity_not_searched, (places),
                "VMs with the new names may exist where they could not be searched for: {places}");
CLUSTERD_NOTICE(identity_adopted, (vm, trace), "{vm} is the existing VM {trace}");
CLUSTERD_NOTICE(identity_assumed, (vm, uuid),
                "No volume shows the former UUID of {vm}, so it gets {uuid}, which follows from "
                "its name. If it had another one, add --adopt {vm}=UUID");

// ---- Restore points ----

CLUSTERD_NOTICE(points_of_namesake, (vm, uuid),
                "Another VM named {vm} has restore points. To restore it, run `clusterctl backup "
                "restore {uuid} --as NAME`");

}  // namespace clusterd::notice
