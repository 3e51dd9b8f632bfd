#include "clusterd/engine/coordinator.h"

#include "tests/support/component_bench.h"

namespace coordinator_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

TEST_CASE_METHOD(ComponentBench,
                 "coordinator: a view is committed once it is durable everywhere (R8)") {
  cluster.state().view.authority = Authority::pending;
  all_durable = false;
  Coordinator::commit_view(*this);
  CHECK(none<CommitView>());
  all_durable = true;
  Coordinator::commit_view(*this);
  CHECK(all<CommitView>().size() == 1);
}

TEST_CASE_METHOD(ComponentBench, "coordinator: an intent that is not delivered is proposed again") {
  Coordinator planner;
  const VmId db = cluster.vm("db").vm_id("db");
  for (const Duration elapsed : {Duration(0), kProposalTimeout}) {
    next_step(elapsed);
    planner.plan(*this, LoadMonitor());
    CHECK(only<StartVm>().vm == db);
  }
}

TEST_CASE_METHOD(ComponentBench, "coordinator: only a running, quorate coordinator plans") {
  cluster.vm("db");
  SECTION("another node coordinates") {
    cluster.node_state("n1").facts.no_quorum = true;
  }
  SECTION("quorum is lost") {
    membership.quorum.quorate = false;
  }
  SECTION("the daemon is stopping") {
    is_stopping = true;
  }
  Coordinator().plan(*this, LoadMonitor());
  CHECK(effects().empty());
}

}  // namespace coordinator_test
