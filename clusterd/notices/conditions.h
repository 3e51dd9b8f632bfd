// Notices about node conditions.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(condition, (kind, subject, detail), "{kind} condition {subject} ({detail})");

// History events.
CLUSTERD_NOTICE(condition_raised, (node, condition), "{node} has the {condition}");
CLUSTERD_NOTICE(condition_flaps, (node, condition), "The {condition} of {node} is flapping");
CLUSTERD_NOTICE(condition_cleared, (node, condition), "{node} no longer has the {condition}");
CLUSTERD_NOTICE(evacuation_started, (vm, source, target),
                "{vm} is migrating from {source} to {target} because of a condition of {source}");

// Commands.
CLUSTERD_NOTICE(command_set_condition, (node, name), "The condition {name} of {node} was set");
CLUSTERD_NOTICE(command_clear_condition, (node, name),
                "The condition {name} of {node} was cleared");
CLUSTERD_NOTICE(condition_needs_name, (),
                "The name of a condition must have 1 to 63 letters, digits, '.', '_' and '-', "
                "and begin with a letter or a digit");
CLUSTERD_NOTICE(condition_limit, (node, limit),
                "{node} already has {limit} external conditions. Clear one of them first");

// Placement.
CLUSTERD_NOTICE(excluded_condition, (condition), "it has the {condition}");
CLUSTERD_NOTICE(cause_evacuation, (), "a condition of its node affects it");
CLUSTERD_NOTICE(evacuation_waits_for_group, (vm), "{vm} of its affinity group migrates first");
CLUSTERD_NOTICE(evacuation_needs_restart, (),
                "the VM has `migration: restart`, and the policy of the condition is not "
                "`evacuate_with_restart`");

}  // namespace clusterd::notice
