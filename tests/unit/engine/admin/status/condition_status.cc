// Tests how node conditions appear in the status, the alarms and the forecasts.
#include "clusterd/engine/admin/status/condition_status.h"

#include <algorithm>

#include "clusterd/codec/json_report.h"
#include "clusterd/codec/json_status.h"
#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/placement/protection/readiness_report.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/engine/whatif/offline.h"
#include "clusterd/notices/condition_alarms.h"
#include "clusterd/notices/conditions.h"
#include "clusterd/notices/readiness.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace condition_status_test {
namespace {

using namespace clusterd;
using namespace clusterd::test;

const Need kGuestBridge{NeedKind::bridge, "br0"};
const ConditionKey kNetwork{ConditionKind::guest_network, "br0"};
const ConditionKey kFan{ConditionKind::sensor, "Fan 1"};

// web and db run on n1, and only web uses the bridge.
struct ConditionBench {
  ConditionBench() {
    cluster.node("n1").node("n2").node("n3").vm("web", {.on = "n1"}).vm("db", {.on = "n1"});
    cluster.declaration("web").domain.needs = {kGuestBridge};
    VmReadiness& readiness = cluster.vm_state("web").readiness;
    readiness.needs = Digest(1);
    for (const auto& [id, node] : state.nodes) readiness.ready.insert(id);
  }

  void set(const std::string& node, const ConditionKey& key,
           ConditionPhase phase = ConditionPhase::active) {
    cluster.node_state(node).conditions[key] = {phase, "broken"};
  }
  [[nodiscard]] StatusReport status() const {
    return report_status(state, {.quorate = true, .active = true}, state.time);
  }
  [[nodiscard]] std::ptrdiff_t alarms(NoticeCode code) const {
    return std::ranges::count_if(status().alarms, [&](const Notice& one) { return one == code; });
  }

  ClusterBuilder cluster;
  ClusterState& state = cluster.state();
};

}  // namespace

TEST_CASE_METHOD(ConditionBench, "condition status: a member lists the VMs that are affected") {
  set("n1", kNetwork);
  set("n1", kFan);
  const auto conditions = status().nodes.at(0).conditions;
  REQUIRE(conditions.size() == 2);
  CHECK(conditions[0].vms == std::vector<std::string>{"web"});
  CHECK(conditions[0].policy == ConditionPolicy::evacuate);
  CHECK(conditions[1].vms == std::vector<std::string>{"db", "web"});
  cluster.lose("n1");
  CHECK(report_conditions(state, cluster.node_id("n1")).empty());
}

TEST_CASE_METHOD(ConditionBench, "condition status: the alarms follow the phase") {
  set("n1", kNetwork);
  CHECK(alarms(notice::alarm_node_condition) == 1);
  CHECK(alarms(notice::alarm_vm_network_down) == 1);
  set("n1", kNetwork, ConditionPhase::flapping);
  CHECK(alarms(notice::alarm_condition_flapping) == 1);
  CHECK(alarms(notice::alarm_node_condition) == 0);
  set("n1", kNetwork, ConditionPhase::recovering);
  CHECK(alarms(notice::alarm_condition_flapping) == 0);
  CHECK(alarms(notice::alarm_node_condition) == 0);
  CHECK(alarms(notice::alarm_vm_network_down) == 0);
}

TEST_CASE_METHOD(ConditionBench, "condition status: a fault with its own alarm gets no second") {
  set("n1", kNetwork);
  set("n1", {ConditionKind::libvirt, "libvirt"});
  set("n1", {ConditionKind::storage, "san"});
  cluster.vm_state("web").readiness.unready.insert_or_assign(
      cluster.node_id("n1"), {NeedProblem{key_of(kGuestBridge), CheckCause::no_uplink, ""}});
  CHECK(alarms(notice::alarm_uplink_down) == 1);
  CHECK(alarms(notice::alarm_node_condition) == 0);
  CHECK(alarms(notice::alarm_vm_network_down) == 1);
}

TEST_CASE_METHOD(ConditionBench, "condition status: most nodes share one widespread alarm") {
  set("n1", kFan);
  CHECK(alarms(notice::alarm_condition_widespread) == 0);
  set("n2", kFan);
  CHECK(alarms(notice::alarm_condition_widespread) == 1);
}

TEST_CASE_METHOD(ConditionBench, "condition status: a VM without a target shows the reason") {
  state.config.cluster.conditions.sensor = ConditionPolicy::avoid;
  set("n1", kNetwork);
  set("n2", kFan);
  set("n3", {ConditionKind::sensor, "Fan 2"});
  const auto vms = status().vms;
  const auto& reason = std::ranges::find(vms, "web", &VmReport::name)->reason;
  REQUIRE(reason);
  CHECK(reason->contains(notice::cause_evacuation));
  CHECK(reason->contains(notice::excluded_condition));
  CHECK(forecast(state, {}, state.time).staying.empty());  // no node is drained
}

TEST_CASE_METHOD(ConditionBench, "condition status: a node without the VM's network is not ready") {
  cluster.record_death("n3");
  const VmState& web = cluster.vm_state("web");
  CHECK(ReadyNodes(state, state.time).best(web) == Readiness::ready);
  set("n2", kNetwork);
  CHECK(ReadyNodes(state, state.time).best(web) == Readiness::failed);
  CHECK(ReadyNodes(state, state.time).report(web)->ready == std::vector<std::string>{"n1"});
}

TEST_CASE_METHOD(ConditionBench, "condition status: a saved status keeps the conditions") {
  set("n2", kFan, ConditionPhase::flapping);
  const auto saved = std::get<StatusReport>(read_status(to_json(status())));
  const ClusterState offline = offline_state(state.config, &saved).state;
  CHECK(offline.nodes.at(cluster.node_id("n2")).conditions == cluster.node_state("n2").conditions);
}

}  // namespace condition_status_test
