#include "clusterd/engine/vm/lifecycle/local_cleanup.h"

#include "tests/support/component_bench.h"

namespace local_cleanup_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

struct CleanupBench : ComponentBench {
  HookGuards guards{{}, state()};
  LocalCleanup cleanup{guards};

  void query_finds(std::optional<DomainState> found) {
    next_step(1s);
    cleanup.reconcile(*this);
    CHECK(none<Exit>());
    CHECK(cleanup.on(*this, reply_to<RevokeAndQuery>(found)));
  }
};

}  // namespace

TEST_CASE_METHOD(CleanupBench, "local cleanup: a wrong notification destroys nothing (R21)") {
  SECTION("this boot is a synced member") {
    cleanup.on(*this, NotifyFenced{self_boot()});
  }
  SECTION("it names another boot") {
    is_synced = false;
    cleanup.on(*this, NotifyFenced{{n1, another_boot()}});
  }
  cleanup.reconcile(*this);
  CHECK(effects().empty());
}

TEST_CASE_METHOD(CleanupBench,
                 "local cleanup: the boot is renewed after two clean passes in a row") {
  is_synced = false;
  cleanup.on(*this, NotifyFenced{self_boot()});
  query_finds(DomainState::absent);
  query_finds(DomainState::running);  // a start has completed since the first pass
  CHECK(cleanup.on(*this, VmOperationEnded{only<DispatchStop>().op, web, Outcome::done}));
  query_finds(std::nullopt);
  query_finds(DomainState::absent);
  query_finds(DomainState::absent);
  cleanup.reconcile(*this);
  CHECK(only<Exit>().renew_boot);
}

TEST_CASE_METHOD(ComponentBench, "local cleanup: a dead boot in the view is notified every 5 s") {
  FencedNodeNotifier notifier;
  cluster.record_death("n3").state().view.voters[n3] = Member{cluster.host("n3").boot};
  for (const Duration elapsed : {0s, 4s, 1s}) {
    next_step(elapsed);
    notifier.reconcile(*this);
    CHECK(none<NotifyFenced>() == (elapsed == 4s));
  }
  CHECK(only<NotifyFenced>().host == cluster.host("n3"));
}

}  // namespace local_cleanup_test
