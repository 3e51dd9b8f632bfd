// Describes the part of the status about disaster recovery.
#include "clusterd/codec/json_object.h"

namespace clusterd {

static void describe(JsonObject& out, const ReplicaReport& replica) {
  out.component("Replica", "The replica of one VM at the standby site.");
  out("name", replica.vm);
  out("state", replica.state, "Never not_ready or disconnected, which apply only to a plan.");
  out("reason", replica.reason);
  out("point_time", replica.newest);
  out("age_ms", replica.age);
  out("oldest_point_time", replica.oldest);
  out("bytes_sent", replica.bytes);
  out("transfer", replica.transfer);
  out("compared_time", replica.compared,
      "All data has been compared with the VM's disks since this time.");
  out("check_alarm", replica.check_alarm);
  out("disks", replica.disks, "Of the newest point. Empty if the storage replicates the disks.");
  out("omitted_disks", replica.omitted,
      "At the standby: the targets of declared disks that the newest point lacks.");
  out("complete_point_time", replica.complete,
      "At the standby: the newest point without a missing disk.");
}

static void describe(JsonObject& out, const SiteOperationReport& operation) {
  out("id", operation.id);
  out("kind", operation.kind);
  out("phase", operation.phase);
  out("since", operation.since);
  out("errors", operation.errors);
}

static void describe(JsonObject& out, const EndedSiteOperation& operation) {
  out("id", operation.id.str());
  out("kind", operation.kind);
  out("since", operation.since);
  out("ended", operation.ended);
  out("failure", operation.failure);
}

void describe(JsonObject& out, const FinishedSiteTest& test) {
  const auto tested_vm = [&](JsonObject& item, const TestedVm& vm) {
    item("name", vm.name);
    item("outcome", vm.outcome);
    item("copy", or_null(vm.copy));
    item("point_time", vm.point);
    item("age_ms", data_age(test, vm));
    item("started_after_ms", vm.started_after);
    item("healthy_after_ms", vm.healthy_after);
    item("detail", or_null(vm.detail));
  };
  out.component("PlanTest", "A finished test of a recovery plan.");
  out("id", test.id.str());
  out("outcome", test.result.outcome);
  out("started", test.started);
  out("ended", test.ended);
  out("detail", or_null(test.result.detail));
  out("vms", each(test.result.vms, tested_vm));
}

void describe(JsonObject& out, const RecoveryPlanReport& plan) {
  out.component("RecoveryPlan", "A recovery plan, as this site knows it.");
  out("name", plan.name);
  out("peer", plan.peer);
  out("peer_reachable", plan.peer_reachable);
  out("home", plan.home);
  out("role", named(plan.owner, [](bool owner) { return owner ? "owner" : "standby"; }));
  out("generation", plan.generation);
  out("cleared", plan.cleared);
  out("blocked_by", plan.blocked_by);
  out("rpo_ms", plan.rpo);
  out("instant_every_ms", plan.instant_every);
  out("instant_time", plan.instant, "The newest instant of which all VMs have a recovery point.");
  out("instant_alarm", plan.instant_alarm);
  out("state", plan.state);
  out("reason", plan.reason);
  out("protected", plan.state == ReplicaCondition::ok);
  out("receiving_node", or_null(plan.receiving_node));
  out("operation", plan.operation);
  out("last_operation", plan.last_operation);
  out("problems", plan.problems);
  out("after_start_errors", plan.after_start_errors);
  out("test_state", plan.test_state, "Never no_policy.");
  out("test_reason", plan.test_reason);
  out("test_since", plan.test_since);
  out("last_test", plan.last_test);
  out("vms", plan.vms);
}

static void describe(JsonObject& out, const PeerSiteReport& site) {
  out("name", site.name);
  out("reachable", site.reachable);
  out("last_contact", site.last_contact);
  out("certificate_expires", site.certificate_expires);
  out("reason", site.reason);
  out("pairing", site.is_new, "The site is new, so `reason` is the next step and not an alarm.");
  out("refused_plans", site.refused_plans);
}

void describe(JsonObject& out, const DisasterRecoveryReport& report) {
  out.component("DisasterRecovery", "The other sites and the recovery plans.");
  out("sites", report.sites);
  out("plans", report.plans);
}

}  // namespace clusterd
