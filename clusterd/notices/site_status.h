// The alarms about disaster recovery, and the notices of `clusterctl site`.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

// Alarms about sites.
CLUSTERD_NOTICE(alarm_site_not_paired, (site),
                "Site {site} is not paired. Run `clusterctl site pair {site} --output FILE`, and "
                "`clusterctl site join FILE` there");
CLUSTERD_NOTICE(alarm_site_unreachable, (site, since, error),
                "Site {site} is unreachable{since:? since %}{error:?: %}");
CLUSTERD_NOTICE(alarm_site_incompatible, (site, error),
                "This node cannot read the messages of site {site}: {error}");
CLUSTERD_NOTICE(alarm_site_certificate_expires, (site, expires),
                "The certificate for site {site} expires at {expires}, and could not be renewed. "
                "Restore the link, or run `clusterctl site pair {site} --output FILE`");
CLUSTERD_NOTICE(alarm_site_certificate_expired, (site, expired),
                "The certificates for site {site} expired at {expired}. Renew them with "
                "`clusterctl site pair {site} --output FILE`");

// The next step for a site that has just been declared. These are not alarms.
CLUSTERD_NOTICE(site_awaits_pairing, (site),
                "Site {site} is not paired yet. Run `clusterctl site pair {site} --output FILE` "
                "here, or `clusterctl site join FILE` with a file from there");
CLUSTERD_NOTICE(site_awaits_contact, (site, error),
                "Site {site} has not responded yet{error:? (%)}. Both sites need the pairing, "
                "which `clusterctl site join FILE` completes");

// Alarms about plans.
CLUSTERD_NOTICE(alarm_plan_diverged, (plan, site),
                "Plan {plan} is not protected: the disks at site {site} have diverged. To "
                "overwrite them, run `clusterctl site reprotect {plan}` at {site}");
CLUSTERD_NOTICE(alarm_replica_missing, (plan, vm, total, cause),
                "Plan {plan} has no recovery point of {vm}{total:? (% VMs in all)}{cause:?: %}");
CLUSTERD_NOTICE(alarm_replica_late, (plan, vm, age, rpo, total, cause),
                "Plan {plan} misses its RPO of {rpo}{total:? for % VMs}: the newest recovery "
                "point of {vm} is {age} old{cause:?. Cause: %}");
CLUSTERD_NOTICE(alarm_plan_not_ready, (plan, problem, others),
                "Plan {plan} has a problem: {problem}{others:? (and % more)}. See `clusterctl site "
                "check {plan}`");
CLUSTERD_NOTICE(alarm_plan_refused, (plan, site, problem),
                "Plan {plan} of site {site} is not replicated: {problem}");
CLUSTERD_NOTICE(alarm_site_operation_retrying, (kind, plan, vm, error),
                "The {kind} of plan {plan} is retrying {vm}: {error}");
CLUSTERD_NOTICE(alarm_site_operation_slow, (kind, plan, since),
                "The {kind} of plan {plan} began at {since} and has not completed");
CLUSTERD_NOTICE(alarm_plan_test_failed, (plan, detail),
                "The last test of plan {plan} has failed{detail:?: %}");
CLUSTERD_NOTICE(alarm_plan_test_overdue, (plan, due, detail),
                "The test of plan {plan} that was due at {due} has no result{detail:?: %}");
CLUSTERD_NOTICE(plan_test_not_complete, (plan, detail),
                "The last test of plan {plan} did not run all checks{detail:?: %}");

// Why a replica is not current.
CLUSTERD_NOTICE(replica_cycle_failed, (error), "{error}");
CLUSTERD_NOTICE(replica_link_down, (site), "site {site} is unreachable");
CLUSTERD_NOTICE(replica_not_accepted, (site), "site {site} has not accepted the VM");
CLUSTERD_NOTICE(replica_copy_stalled, (since), "the first copy has made no progress since {since}");
CLUSTERD_NOTICE(replica_copy_slow, (since), "the first copy began at {since}, and is not complete");

// clusterctl.
CLUSTERD_NOTICE(ctl_plan_unknown, (plan, declared),
                "This site has no recovery plan {plan}{declared:? (it has %)}");
CLUSTERD_NOTICE(ctl_points_at_standby, (plan, site),
                "This site owns plan {plan}. Its recovery points are at site {site}");
CLUSTERD_NOTICE(ctl_points_in_storage, (plan, adapter),
                "Plan {plan} has no journal, because the storage adapter {adapter} replicates it");
CLUSTERD_NOTICE(ctl_journal_unreadable, (vm, cause), "Cannot read the journal of {vm}: {cause}");
CLUSTERD_NOTICE(ctl_journal_damaged, (vm),
                "The journal of {vm} has a damaged delta. Later recovery points are not listed");
CLUSTERD_NOTICE(ctl_site_operation_detached, (),
                "The operation may continue. Follow it with `clusterctl site status`");

}  // namespace clusterd::notice
