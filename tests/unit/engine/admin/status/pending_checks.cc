// Tests that the reserve is neither OK nor an alarm while it depends on a first check.
#include "clusterd/engine/admin/status/pending_checks.h"

#include <string>

#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/notices/readiness.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace pending_checks_test {
namespace {

using namespace clusterd;
using namespace clusterd::test;

// Five nodes with working fence devices, which tolerate two failures. web runs on n1.
ClusterBuilder checked_cluster() {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").node("n3").node("n4").node("n5").vm("web", {.on = "n1"});
  cluster.vm_state("web").readiness.needs = Digest(1);
  for (auto& [id, node] : cluster.state().nodes) {
    node.facts.votes = {1, 3};
    cluster.node_declaration(node.name).fencing = {{"bmc-" + node.name}};
    node.device_status["bmc-" + node.name] = {node.boot, Power::on, cluster.state().time};
    cluster.vm_state("web").readiness.ready.insert(id);
  }
  return cluster;
}

StatusReport status_of(const ClusterState& state) {
  const Reserve reserve = reserve_of(state, state.time);
  return report_current_status(state, {.quorate = true, .active = true}, state.time, &reserve);
}

}  // namespace

TEST_CASE("pending checks: a fence device is being checked until its first query ends") {
  ClusterBuilder cluster = checked_cluster();
  REQUIRE(status_of(cluster.build()).reserve.value().ok);
  cluster.node_state("n1").device_status.clear();
  const StatusReport report = status_of(cluster.build());
  CHECK(report.reserve.value().checking == notice::checking_fence_device("bmc-n1", "n1"));
  CHECK(report.nodes.at(0).fence_devices.at(0).checking);
  CHECK(report.alarms.empty());

  NodeState& node = cluster.node_state("n1");
  node.device_status["bmc-n1"] = {node.boot, Power::unknown, cluster.state().time};
  const StatusReport failed = status_of(cluster.build());
  CHECK_FALSE(failed.reserve.value().checking);
  CHECK_FALSE(failed.alarms.empty());
}

TEST_CASE("pending checks: the reserve waits for validations only if it needs their nodes") {
  ClusterBuilder cluster = checked_cluster();
  cluster.vm_state("web").readiness.validating.insert(cluster.node_id("n2"));
  CHECK(status_of(cluster.build()).reserve.value().ok);
  cluster.vm_state("web").readiness.validating.insert(cluster.node_id("n3"));
  const StatusReport report = status_of(cluster.build());
  CHECK_FALSE(report.reserve.value().ok);
  CHECK(report.reserve.value().checking == notice::checking_vm("web", "n3"));
  CHECK(report.alarms.empty());
}

}  // namespace pending_checks_test
