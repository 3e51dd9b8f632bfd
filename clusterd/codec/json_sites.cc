#include "clusterd/codec/json_sites.h"

#include <nlohmann/json.hpp>

#include "clusterd/codec/json_notice.h"
#include "clusterd/codec/json_nullable.h"

namespace clusterd {
namespace {

using nlohmann::ordered_json;

ordered_json replica_json(const ReplicaReport& replica) {
  return {{"name", replica.vm},
          {"state", yaml_value(replica.state)},
          {"reason", notice_json(replica.reason)},
          {"point_time", nullable(replica.newest)},
          {"age_ms", nullable(replica.age)},
          {"oldest_point_time", nullable(replica.oldest)},
          {"bytes_sent", replica.bytes},
          {"transfer", {{"done", replica.transfer.done}, {"total", replica.transfer.total}}}};
}

ordered_json site_operation_json(const std::optional<SiteOperationReport>& operation) {
  if (!operation) return nullptr;
  return {{"id", operation->id},
          {"kind", yaml_value(operation->kind)},
          {"phase", yaml_value(operation->phase)},
          {"since", format_time(operation->since)},
          {"errors", notice_json(operation->errors)}};
}

ordered_json site_operation_json(const std::optional<EndedSiteOperation>& operation) {
  if (!operation) return nullptr;
  return {{"id", operation->id.str()},
          {"kind", yaml_value(operation->kind)},
          {"since", format_time(operation->since)},
          {"ended", format_time(operation->ended)},
          {"failure", notice_json(operation->failure)}};
}

ordered_json recovery_plan_json(const RecoveryPlanReport& plan) {
  ordered_json vms = ordered_json::array();
  for (const ReplicaReport& replica : plan.vms) vms.push_back(replica_json(replica));
  return {{"name", plan.name},
          {"peer", plan.peer},
          {"peer_reachable", plan.peer_reachable},
          {"home", plan.home},
          {"role", plan.owner ? "owner" : "standby"},
          {"generation", plan.generation},
          {"cleared", plan.cleared},
          {"blocked_by", notice_json(plan.blocked_by)},
          {"rpo_ms", plan.rpo.count()},
          {"state", yaml_value(plan.state)},
          {"reason", notice_json(plan.reason)},
          {"protected", plan.state == ReplicaCondition::ok},
          {"receiving_node", nullable(plan.receiving_node)},
          {"operation", site_operation_json(plan.operation)},
          {"last_operation", site_operation_json(plan.last_operation)},
          {"problems", notice_json(plan.problems)},
          {"after_start_errors", notice_json(plan.after_start_errors)},
          {"test_state", nullable(plan.test_state)},
          {"test_reason", notice_json(plan.test_reason)},
          {"test_since", nullable(plan.test_since)},
          {"last_test", plan.last_test ? site_test_json(*plan.last_test) : ordered_json()},
          {"vms", std::move(vms)}};
}

}  // namespace

ordered_json site_test_json(const FinishedSiteTest& test) {
  ordered_json vms = ordered_json::array();
  for (const TestedVm& vm : test.result.vms) {
    vms.push_back({{"name", vm.name},
                   {"outcome", yaml_value(vm.outcome)},
                   {"copy", nullable(vm.copy)},
                   {"point_time", nullable(vm.point)},
                   {"age_ms", nullable(data_age(test, vm))},
                   {"started_after_ms", nullable(vm.started_after)},
                   {"healthy_after_ms", nullable(vm.healthy_after)},
                   {"detail", nullable(vm.detail)}});
  }
  return {{"id", test.id.str()},
          {"outcome", yaml_value(test.result.outcome)},
          {"started", format_time(test.started)},
          {"ended", format_time(test.ended)},
          {"detail", nullable(test.result.detail)},
          {"vms", std::move(vms)}};
}

ordered_json disaster_recovery_json(const DisasterRecoveryReport& report) {
  ordered_json sites = ordered_json::array();
  for (const PeerSiteReport& site : report.sites) {
    sites.push_back({{"name", site.name},
                     {"reachable", site.reachable},
                     {"last_contact", nullable(site.last_contact)},
                     {"certificate_expires", nullable(site.certificate_expires)},
                     {"reason", notice_json(site.reason)},
                     {"refused_plans", notice_json(site.refused_plans)}});
  }
  ordered_json plans = ordered_json::array();
  for (const RecoveryPlanReport& plan : report.plans) plans.push_back(recovery_plan_json(plan));
  return {{"sites", std::move(sites)}, {"plans", std::move(plans)}};
}

}  // namespace clusterd
