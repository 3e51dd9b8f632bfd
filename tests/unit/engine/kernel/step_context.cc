#include "clusterd/engine/kernel/step_context.h"

#include "tests/support/component_bench.h"

namespace step_context_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

TEST_CASE_METHOD(ComponentBench, "step context: a proposal is not repeated while it is in flight") {
  CHECK(propose(Tick{}));
  CHECK(deadline() == now() + kProposalTimeout);
  CHECK_FALSE(propose(Tick{}));
  SECTION("it is delivered") {
    proposal_delivered(Tick{});
  }
  SECTION("the view changes") {
    forget_proposals();
  }
  SECTION("it times out") {
    next_step(kProposalTimeout);
  }
  SECTION("it is rejected") {
    proposal_delivered(Tick{});
    proposal_rejected(Tick{});
    CHECK_FALSE(propose(Tick{}));
    next_step(500ms);
  }
  CHECK(propose(Tick{}));
}

TEST_CASE_METHOD(ComponentBench,
                 "step context: operations are returned only to a quorate coordinator") {
  membership.quorum.quorate = false;
  CHECK_FALSE(must_decline_operations());  // the log does not record the loss of quorum yet
  cluster.node_state("n1").facts.no_quorum = true;
  CHECK(must_decline_operations());
  for (const char* name : {"n2", "n3"}) cluster.node_state(name).facts.no_quorum = true;
  CHECK_FALSE(must_decline_operations());
}

}  // namespace step_context_test
