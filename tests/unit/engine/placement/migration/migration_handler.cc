#include "clusterd/engine/placement/migration/migration_handler.h"

#include "clusterd/notices/migration.h"
#include "tests/support/component_bench.h"

namespace migration_handler_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

struct HandlerBench : ComponentBench {
  DomainCache domains;
  HealthMonitor health{domains};
  FirmwareTracker firmware;
  VmExecutor executor{domains, health, firmware};
  MigrationHandler handler{executor, domains, health};

  void open_phase(VmOpKind kind, const std::string& target, bool admitted = true) {
    open_operation(kind).migration = MigrationOperation{cluster.host(target), admitted};
  }
  void reconcile(Duration elapsed = 0s) {
    next_step(elapsed);
    executor.report_results(*this);
    executor.resolve_unknown(*this);
    handler.cancel_without_quorum(*this);
    executor.dispatch(*this);
  }
};

}  // namespace

TEST_CASE_METHOD(HandlerBench,
                 "migration handler: no copy begins unless the target admits it (R24)") {
  open_phase(VmOpKind::migrate, "n2", false);
  reconcile(9s);
  CHECK(effects().empty());
  reconcile(1s);
  CHECK(none<DispatchMigration>());
  CHECK(only<RevokeAndQuery>().outgoing_migration);
  CHECK(executor.on(*this, reply_to<RevokeAndQuery>(DomainState::running)));
  reconcile();
  CHECK(only<VmOperationResult>().reason == notice::migration_abort_not_admitted("n2"));
}

TEST_CASE_METHOD(HandlerBench, "migration handler: a copy that could not be resumed is cancelled") {
  open_phase(VmOpKind::migrate, "n2");
  reconcile();
  CHECK(only<DispatchMigration>().target == n2);
  NoticeCode reason = notice::migration_abort_quorum_lost;
  SECTION("the source loses quorum") {
    membership.quorum.quorate = false;
  }
  SECTION("the target loses quorum") {
    cluster.node_state("n2").facts.no_quorum = true;
  }
  SECTION("the target is lost") {
    cluster.lose("n2");
    reason = notice::migration_abort_target_not_synced;
  }
  for (const Duration elapsed : {0s, 1s}) {
    reconcile(elapsed);
    CHECK(only<CancelMigration>().op == kOp);
  }
  executor.on(*this,
              VmOperationEnded{kOp, web, Outcome::failed_without_effect, DomainState::running});
  reconcile(1s);
  CHECK(only<VmOperationResult>().reason == reason);
  CHECK(none<CancelMigration>());
}

TEST_CASE_METHOD(HandlerBench,
                 "migration handler: resuming a copy needs a committed view, but no Ack") {
  open_phase(VmOpKind::migrate_finish, "n1");
  all_applied = false;
  cluster.state().view.authority = Authority::restricted;
  reconcile();
  CHECK(effects().empty());
  cluster.state().view.authority = Authority::committed;
  const bool overdue = GENERATE(false, true);
  reconcile(overdue ? 61s : 0s);
  CHECK(none<FinishMigration>() == overdue);
  CHECK(none<DispatchStop>() == !overdue);
}

TEST_CASE_METHOD(HandlerBench,
                 "migration handler: an outdated reply does not destroy a resumed guest") {
  open_phase(VmOpKind::migrate_finish, "n1");
  reconcile();
  executor.on(*this, VmOperationEnded{kOp, web, Outcome::unknown});
  reconcile();
  const DomainQueried outdated = reply_to<RevokeAndQuery>(DomainState::paused);
  executor.on(*this, VmOperationEnded{kOp, web, Outcome::done, DomainState::running});
  next_step(61s);
  CHECK(executor.on(*this, outdated));
  CHECK(none<DispatchStop>());
}

}  // namespace migration_handler_test
