// Notices about renamed VMs.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(vm_renamed, (from, to), "{from} was renamed to {to}");
CLUSTERD_NOTICE(config_vm_renamed, (from, to), "vms.{from} renamed to {to}");
CLUSTERD_NOTICE(change_domain_name, (from, to),
                "the change of the libvirt domain {from} to the name and the settings of {to}");
CLUSTERD_NOTICE(rename_update_files, (from, to),
                "If {from} is declared in your files, change its name there to {to}, and add "
                "`renamed_from: {from}`");

// ---- Rejections ----

CLUSTERD_NOTICE(rename_name_taken, (from, to),
                "{from} cannot be renamed to {to}, because another VM has that name. Rename or "
                "delete that VM first");
CLUSTERD_NOTICE(rename_same_name, (vm), "{vm} has that name already");
CLUSTERD_NOTICE(rename_old_name_declared, (from, to),
                "{from} cannot be renamed to {to} while the files also declare {from}. Apply the "
                "rename first, and declare another VM with the old name afterwards");
CLUSTERD_NOTICE(rename_several_sources, (vms),
                "several of the former names are VMs in the cluster: {vms}. List only the VM that "
                "is to be renamed");
CLUSTERD_NOTICE(rename_twice, (from, other), "{from} is also renamed to {other}");
CLUSTERD_NOTICE(rename_other_uuid, (from, to),
                "{from} is not renamed, because {to} is declared with another UUID");
CLUSTERD_NOTICE(rename_file_outdated, (vm, former, renamed),
                "{former} was renamed to {renamed}, so {vm} would be another VM, without its data. "
                "If {renamed} is meant, use that name. For a new VM, add --new {vm}");
CLUSTERD_NOTICE(rename_stale_reference, (from, to),
                "{from} is renamed to {to}. Use the new name here");
CLUSTERD_NOTICE(rename_domain_name_in_use, (name, vm),
                "{vm} still runs as the libvirt domain {name}, so no other VM can have that name. "
                "Stop or restart {vm} first");
CLUSTERD_NOTICE(rename_name_of_undeclared, (name, node),
                "{node} runs an undeclared domain named {name}. Choose another name");
CLUSTERD_NOTICE(rename_during_clone, (vm, task),
                "{vm} cannot be renamed while task {task} creates a volume for it or from its "
                "snapshot. Wait for that task");
CLUSTERD_NOTICE(rename_canary, (vm), "{vm} belongs to a drill, and cannot be renamed");

}  // namespace clusterd::notice
