// Notices about running VMs that violate a hard placement rule.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(cause_placement_rule, (), "a placement rule is violated");
CLUSTERD_NOTICE(alarm_rule_violated, (vm, node, reason),
                "{vm} violates a placement rule on {node}: {reason}");
CLUSTERD_NOTICE(explain_rule_violated, (reason), "a placement rule is violated: {reason}");

CLUSTERD_NOTICE(violated_anti_affinity, (vm, node), "anti-affinity with {vm}, which is on {node}");

CLUSTERD_NOTICE(repair_migrating, (violation, vm, node),
                "{violation}; {vm} is migrating to {node}");
CLUSTERD_NOTICE(repair_waiting, (violation, vm, reason),
                "{violation}; {vm} cannot migrate yet: {reason}");
CLUSTERD_NOTICE(repair_impossible, (violation, vm, reason),
                "{violation}; {vm} cannot migrate: {reason}");

CLUSTERD_NOTICE(migration_not_live, (policy), "the VM is declared with `migration: {policy}`");
CLUSTERD_NOTICE(migration_vm_unmanaged, (), "the VM is unmanaged");
CLUSTERD_NOTICE(migration_vm_busy, (), "another operation on the VM is in progress");
CLUSTERD_NOTICE(migration_source_unavailable, (node), "clusterd is not ready on {node}");
CLUSTERD_NOTICE(repair_after_other_migrations, (), "other migrations must complete first");

}  // namespace clusterd::notice
