// Adds a paired site and a recovery plan to a cluster, for tests of their reports.
#pragma once

#include <map>
#include <string>

#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/model/api/local_view.h"
#include "tests/support/cluster_builder.h"

namespace clusterd::test {

// Makes the cluster the standby of the plan "shop" of the reachable site "north", with an RPO of
// 15 s. `ages` has the VMs of the plan. Returns the view of a synced node that has their reports.
inline LocalView add_standby_plan(ClusterBuilder& cluster,
                                  const std::map<std::string, Duration>& ages) {
  ClusterState& state = cluster.state();
  state.config.sites["north"].addresses = {"192.0.2.11"};
  state.sites.credentials["north"].own.expires = state.time + std::chrono::days(365);
  state.sites.peers["north"].in_contact = {NodeId(1)};
  RecoveryPlan& declaration = state.config.recovery_plans["shop"];
  declaration = {.site = "north", .received = true};
  PlanState& plan = state.sites.plans["shop"];
  plan.site = "north";
  plan.receiving_node = cluster.host("n1");
  LocalView local{.in_view = true, .quorate = true, .active = true};
  for (const auto& [vm, age] : ages) {
    declaration.vms.insert(vm);
    PlanMember& member = plan.vms[cluster.vm_id(vm)];
    member.disks = DiskRole::replica;
    member.has_point = true;
    member.since = state.time + -age;
    local.replication[cluster.vm_id(vm)] = {
        .newest = state.time + -age, .oldest = state.time + -declaration.history, .bytes = gib(1)};
  }
  update_gates(state, plan);
  return local;
}

// Records a test of "shop" that has just ended.
inline void add_plan_test(ClusterState& state, SiteTestOutcome outcome) {
  FinishedSiteTest& test = state.sites.tests["shop"].last.emplace();
  test.started = test.ended = state.time;
  test.result.outcome = outcome;
  for (const std::string& vm : state.config.recovery_plans.at("shop").vms) {
    test.result.vms.push_back({.name = vm, .outcome = outcome, .point = state.time});
  }
}

}  // namespace clusterd::test
