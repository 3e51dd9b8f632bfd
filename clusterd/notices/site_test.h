// Notices about the tests of recovery plans.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Why a test cannot begin or continue.
CLUSTERD_NOTICE(site_test_unknown_plan, (plan), "There is no recovery plan named {plan}");
CLUSTERD_NOTICE(site_test_at_owner, (plan, site),
                "This site owns the plan {plan}. Run the test at its standby, {site}");
CLUSTERD_NOTICE(site_test_during_operation, (plan, operation),
                "The plan {plan} cannot be tested during its {operation}");
CLUSTERD_NOTICE(site_test_no_node, (plan),
                "No available node receives the deltas of the plan {plan}. See `clusterctl site "
                "status {plan}`");
CLUSTERD_NOTICE(site_test_no_vms, (plan), "No VM of the plan {plan} is declared as running");
CLUSTERD_NOTICE(site_test_no_point, (plan, vms),
                "The plan {plan} cannot be tested, because there is no recovery point of {vms}. "
                "See `clusterctl site status {plan}`");
CLUSTERD_NOTICE(site_test_no_history, (plan),
                "The plan {plan} has a storage adapter, so only its newest point can be tested");
CLUSTERD_NOTICE(site_test_no_memory, (plan, node, needed, free),
                "The copies of the plan {plan} need {needed} of memory, but {node} has {free} "
                "free. A test does not preempt VMs: stop or migrate some of them first");
CLUSTERD_NOTICE(site_test_open, (plan),
                "Another test of the plan {plan} has not ended. Run `clusterctl site end-test "
                "{plan}`");
CLUSTERD_NOTICE(site_test_not_due, (plan), "No test of the plan {plan} is due");
CLUSTERD_NOTICE(site_test_stale, (plan), "The test of the plan {plan} is no longer open");

// Progress and results.
CLUSTERD_NOTICE(site_test_possible, (plan, node, vms),
                "A test of the plan {plan} would boot isolated copies of {vms} on {node}");
CLUSTERD_NOTICE(site_test_started, (plan, node), "The test of the plan {plan} started on {node}");
CLUSTERD_NOTICE(site_test_progress, (plan, done, total),
                "Testing the plan {plan}: {done} of {total:% VM|% VMs} checked");
CLUSTERD_NOTICE(site_test_ending, (plan), "Removing the test copies of the plan {plan}");
CLUSTERD_NOTICE(site_test_passed, (plan, took), "The test of the plan {plan} passed in {took}");
CLUSTERD_NOTICE(site_test_incomplete, (plan, detail),
                "The test of the plan {plan} is incomplete: {detail}");
CLUSTERD_NOTICE(site_test_failed, (plan, detail), "The test of the plan {plan} failed: {detail}");
CLUSTERD_NOTICE(site_test_aborted, (plan, detail),
                "The test of the plan {plan} was cancelled or interrupted{detail:?: %}");
CLUSTERD_NOTICE(site_test_kept, (plan, node, network),
                "The copies keep running on {node}{network:?, where `nsenter --net=%` enters their "
                "network}. The journal grows until you run `clusterctl site end-test {plan}`");
CLUSTERD_NOTICE(site_test_none_open, (plan), "The plan {plan} has no test copies");
CLUSTERD_NOTICE(site_test_report_exists, (file), "The file {file} exists. Name a new file");
CLUSTERD_NOTICE(site_test_report_failed, (error), "Cannot write the report: {error}");

}  // namespace clusterd::notice
