#include "clusterd/engine/cluster/fencing/device_trust.h"

#include <chrono>

#include "clusterd/engine/cluster/fencing/device_monitor.h"
#include "clusterd/engine/cluster/fencing/plan_fencing.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/cluster/device_identity.h"
#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/outcome.h"
#include "clusterd/model/state.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/logged_cluster.h"

namespace device_trust_test {

using clusterd::DeviceIdentity;
using clusterd::DeviceOwner;
using clusterd::NodeState;
using clusterd::PowerOperationResult;
using clusterd::PowerPermission;

namespace {

constexpr const char* kBmc = "bmc-n1";

struct Checked : clusterd::test::LoggedCluster {
  Checked() { first().facts.system_uuid = clusterd::test::numbered_uuid(9, 1); }
  NodeState& first() { return node_state("n1"); }

  void check(const DeviceIdentity& identity) {
    PowerOperationResult query;
    query.statuses[kBmc] = clusterd::Power::on;
    query.checks.devices[kBmc] = identity;
    query.checks.hosts = digest_of_hosts(host_uuids(state()));
    record_identities(first(), query);
  }

  void fence(bool has_sent_command) {
    PowerOperationResult result;
    result.level = {kBmc};
    if (has_sent_command) result.switched = {kBmc};
    record_switched_devices(first(), result);
  }

  bool is_check_due() {
    clusterd::PowerPlan plan;
    plan_device_monitoring(state(), now() + std::chrono::seconds(10), false, plan);
    return !plan.intents.empty();
  }
};

}  // namespace

TEST_CASE("device trust: an unidentified device is trusted, and proven by a fence that switches") {
  Checked cluster;
  cluster.check({.permission = PowerPermission::granted});
  CHECK(is_off_trusted(cluster.first(), kBmc, cluster.first().boot));
  cluster.fence(false);
  CHECK(!is_device_proven(cluster.first(), kBmc));
  cluster.fence(true);
  CHECK(is_device_proven(cluster.first(), kBmc));
  cluster.check({.permission = PowerPermission::denied});
  CHECK(device_problem(cluster.first(), kBmc).has_value());
}

TEST_CASE("device trust: an identified BMC is proven only if its account may switch") {
  Checked cluster;
  cluster.check({.owner = DeviceOwner::own});
  CHECK(!is_device_proven(cluster.first(), kBmc));
  cluster.check({.owner = DeviceOwner::own, .permission = PowerPermission::granted});
  CHECK(is_device_proven(cluster.first(), kBmc));
}

TEST_CASE("device trust: the \"off\" of a device that may control another system is not trusted") {
  for (const DeviceOwner owner : {DeviceOwner::other, DeviceOwner::ambiguous}) {
    Checked cluster;
    cluster.check({.owner = owner});
    CHECK(!is_off_trusted(cluster.first(), kBmc, cluster.first().boot));
    CHECK(!is_device_verified(cluster.first(), kBmc, cluster.first().boot));
  }
}

TEST_CASE("device trust: a host whose UUID is missing for a while keeps its Redfish system") {
  Checked cluster;
  cluster.check({.owner = DeviceOwner::own, .system = "/1"});
  cluster.first().facts.system_uuid = {};
  cluster.check({.owner = DeviceOwner::ambiguous});
  CHECK(cluster.first().device_status.at(kBmc).identity.system == "/1");
}

TEST_CASE("device trust: an unidentified BMC is compared again when another host is known") {
  Checked cluster;
  cluster.state().config.fence_devices[kBmc].agent = "fence_ipmilan";
  for (const char* name : {"n1", "n2", "n3"}) {
    NodeState& node = cluster.node_state(name);
    for (const auto& [id, member] : cluster.state().view.voters) node.devices_polled_at[id] = {};
    for (auto& [device, known] : node.device_status) known.access.query = std::chrono::seconds(1);
  }
  cluster.check({});
  CHECK(!cluster.is_check_due());
  cluster.node_state("n2").facts.system_uuid = clusterd::test::numbered_uuid(9, 2);
  CHECK(cluster.is_check_due());
}

}  // namespace device_trust_test
