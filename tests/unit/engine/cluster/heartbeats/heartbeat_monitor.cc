#include "clusterd/engine/cluster/heartbeats/heartbeat_monitor.h"

#include "tests/support/component_bench.h"

namespace heartbeat_monitor_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

struct HeartbeatBench : ComponentBench {
  HeartbeatMonitor monitor;

  HeartbeatBench() {
    for (const char* name : {"n1", "n2", "n3"}) cluster.node_declaration(name).provides = {"san"};
    cluster.state().config.cluster.storage_heartbeats = {{"san", "/dev/san"}};
  }
};

}  // namespace

TEST_CASE_METHOD(HeartbeatBench, "heartbeat monitor: an isolated node writes but does not report") {
  is_synced = false;
  monitor.on(*this, StorageObserved{"san", true});
  monitor.reconcile(*this);
  CHECK(only<ConfigureHeartbeat>().storages.contains("san"));
  CHECK(none<ReportStorage>());
}

TEST_CASE_METHOD(HeartbeatBench,
                 "heartbeat monitor: only a heartbeat since the loss is a sign of life") {
  const Presence presence = GENERATE(Presence::absent, Presence::in_ring);
  StorageObserved observed{"san"};
  observed.peers[n3] = {{cluster.host("n3").boot, presence}, true};
  cluster.lose("n3");
  monitor.on(*this, observed);
  monitor.reconcile(*this);
  CHECK(only<ReportStorage>().storages.at("san").alive.contains(n3) ==
        (presence == Presence::absent));
}

TEST_CASE_METHOD(HeartbeatBench, "heartbeat monitor: a new daemon keeps its predecessor's report") {
  cluster.node_state("n1").storages["san"].lost = true;
  monitor.reconcile(*this);
  CHECK(none<ReportStorage>());
  monitor.on(*this, StorageObserved{"san"});
  monitor.reconcile(*this);
  CHECK_FALSE(only<ReportStorage>().storages.at("san").lost);
}

TEST_CASE_METHOD(HeartbeatBench, "heartbeat monitor: another error does not end a loss") {
  cluster.node_state("n1").storages["san"].lost = true;
  monitor.on(*this, StorageObserved{"san", false, "No such file or directory"});
  monitor.reconcile(*this);
  CHECK(only<ReportStorage>().storages.at("san").lost);
}

}  // namespace heartbeat_monitor_test
