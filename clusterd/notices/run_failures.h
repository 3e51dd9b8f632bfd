// Notices about nodes on which VMs fail to start, and about the test guest.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// ---- The evidence ----

CLUSTERD_NOTICE(run_test_failed, (error), "it has failed to run a test guest{error:? (%)}");
CLUSTERD_NOTICE(run_failures_of_vms, (count, error),
                "it has failed to start or to receive {count} VMs that other nodes could "
                "run{error:? (%)}");
CLUSTERD_NOTICE(run_failures_of_vm, (count),
                "it has failed {count} times to start or to receive this VM");
CLUSTERD_NOTICE(excluded_run_failures, (cause),
                "{cause}; after a repair, run `clusterctl node test` there");
CLUSTERD_NOTICE(alarm_node_starts_failing, (node, reason),
                "The reserve does not count on {node}, because {reason}");
CLUSTERD_NOTICE(node_runs_vms_again, (node), "{node} has run a guest again");

// ---- The tests of `doctor` ----

CLUSTERD_NOTICE(validations_continue, (),
                "The nodes are still validating the XML of the VMs again, about 25 per second. A "
                "rejection raises an alarm");

CLUSTERD_NOTICE(test_guest_passed, (accelerators),
                "A test guest has run on this host, as a domain of the type {accelerators}");
CLUSTERD_NOTICE(test_guest_failed, (error), "This host cannot run a test guest: {error}");
CLUSTERD_NOTICE(test_guest_not_needed, (), "This host does not run VMs with QEMU");
CLUSTERD_NOTICE(test_guest_needs_root, (), "No test guest was started, because that needs root");
CLUSTERD_NOTICE(test_guest_not_run, (error), "No test guest was started: {error}");
CLUSTERD_NOTICE(test_guest_not_recorded, (cause),
                "The cluster has not recorded the result of the test guest: {cause}");
CLUSTERD_NOTICE(test_guest_on_satellite, (node, result),
                "A satellite takes no commands. To record this result, run `clusterctl node "
                "record-test {node} {result}` on a voter");

}  // namespace clusterd::notice
