// Live migration, tested with three complete controllers.
#include "clusterd/notices/migration.h"
#include "clusterd/notices/requests.h"
#include "tests/unit/engine/controller/bench.h"

namespace migration_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

const VmCommand kMigrate{"web", VmCommandKind::migrate, true, "n3"};

// web is being migrated from n2 to n3.
struct Migration : ControllerBench {
  const ControlReply& reply = request(kMigrate);
  const OpId op = last<DispatchMigration>(n2).op;
  Migration() { nodes[n3].domains[kWeb] = DomainState::paused; }
};

}  // namespace

TEST_CASE_METHOD(Migration,
                 "controller: a copy is resumed only if libvirt reported the migration") {
  const auto cause = GENERATE(StopCause::migrated, StopCause::none, StopCause::guest_shutdown);
  finish<DispatchMigration>(n2, Outcome::unknown, DomainState::paused_incoming);
  wait(3s);
  REQUIRE(web().operation->kind == VmOpKind::migrate);  // the guest is between the nodes
  CHECK(count<DispatchStop>(n2) == 0);
  set_domain(n2, DomainState::absent, cause);
  wait(1s);
  CHECK(count<FinishMigration>(n3) == (cause == StopCause::migrated ? 1 : 0));
  CHECK(count<DispatchStop>(n3) == (cause == StopCause::migrated ? 0 : 1));
  CHECK(web().guest_off == (cause == StopCause::guest_shutdown));
}

TEST_CASE_METHOD(Migration,
                 "controller: a query decides a migrate_finish with an unknown outcome") {
  finish<DispatchMigration>(n2, Outcome::done, DomainState::absent);
  SECTION("it runs") {
    finish<FinishMigration>(n3, Outcome::unknown, DomainState::running);
    CHECK(reply.notices == Notices{notice::reply_vm_running("web", "n3")});
  }
  SECTION("it is gone, and is restarted") {
    finish<FinishMigration>(n3, Outcome::unknown, DomainState::absent);
    REQUIRE(web().operation);
    CHECK(web().operation->kind == VmOpKind::start);
  }
  SECTION("it stays paused, so the resume is retried until the deadline") {
    finish<FinishMigration>(n3, Outcome::unknown,
                            GENERATE(DomainState::paused, DomainState::paused_incoming));
    CHECK(count<FinishMigration>(n3) == 2);
    wait(110s);
    CHECK(count<DispatchStop>(n3) == 0);
    wait(45s);
    CHECK(count<DispatchStop>(n3) > 0);
  }
  SECTION("the resume is not retried without quorum or after the lease has expired") {
    step(n3, GENERATE(true, false) ? Event(QuorumChanged{quorum(false)})
                                   : Event(WatchdogChanged{true, now, 20s, 5s}));
    step(n3, VmOperationEnded{op, kWeb, Outcome::unknown});
    group = {n1, n2};
    wait(3s);
    CHECK(count<RevokeAndQuery>(n3) > 1);
    CHECK(count<FinishMigration>(n3) == 1);
  }
  SECTION("it is not repeated if the result was lost") {
    group = {n1, n2};
    finish<FinishMigration>(n3, Outcome::done, DomainState::running);
    form({n1, n2});
    form({n1, n2, n3});
    CHECK(count<FinishMigration>(n3) == 1);
    CHECK(reply.notices == Notices{notice::reply_vm_running("web", "n3")});
  }
}

TEST_CASE_METHOD(Migration, "controller: a stale copy is destroyed repeatedly until it is gone") {
  const ControlReply& cancel = request(VmCommand{"web", VmCommandKind::migrate_cancel});
  CHECK(cancel.more);
  finish<DispatchMigration>(n2, Outcome::failed_without_effect, DomainState::running);
  CHECK(cancel.notices == Notices{notice::reply_migration_cancelled("web", "n2")});
  finish<DispatchStop>(n3, Outcome::unknown, DomainState::paused);
  CHECK(count<DispatchStop>(n3) == 2);
  CHECK(web().stale_target);
  finish<DispatchStop>(n3, Outcome::unknown, DomainState::absent);
  wait(5s);
  CHECK_FALSE(web().stale_target);
}

TEST_CASE_METHOD(Migration,
                 "controller: an operation that fails immediately is retried after a delay") {
  finish<DispatchMigration>(n2, Outcome::failed_without_effect, DomainState::running);
  finish<DispatchStop>(n3, Outcome::unknown, DomainState::paused);
  finish<DispatchStop>(n3, Outcome::unknown, DomainState::paused);
  CHECK(count<DispatchStop>(n3) == 2);
  wait(1500ms);
  CHECK(count<DispatchStop>(n3) == 3);
}

TEST_CASE_METHOD(Migration, "controller: a pending migration request ends when its VM is stopped") {
  finish<DispatchMigration>(n2, Outcome::failed_without_effect, DomainState::running);
  const ControlReply& again = request(VmCommand{"web", VmCommandKind::migrate, true, "n1"});
  REQUIRE(again.more);  // the copy on n3 is destroyed first
  request(VmCommand{"web", VmCommandKind::stop});
  finish<DispatchStop>(n2, Outcome::done, DomainState::absent);
  CHECK_FALSE(again.more);
  CHECK(again.code == ReplyCode::rejected);
}

TEST_CASE_METHOD(Migration, "controller: a cancellation that comes too late is rejected") {
  const ControlReply& cancel = request(VmCommand{"web", VmCommandKind::migrate_cancel});
  finish<DispatchMigration>(n2, Outcome::done, DomainState::absent);
  finish<FinishMigration>(n3, Outcome::done, DomainState::running);
  CHECK(cancel.code == ReplyCode::rejected);
}

TEST_CASE_METHOD(Migration, "controller: a migration whose result was lost does not begin twice") {
  group = {n1, n3};
  finish<DispatchMigration>(n2, Outcome::failed_without_effect, DomainState::running);
  form({n1, n3});
  form({n1, n2, n3});
  CHECK(count<DispatchMigration>(n2) == 1);
  CHECK(reply.code == ReplyCode::rejected);
}

TEST_CASE_METHOD(Migration,
                 "controller: clients get a reply if the guest is lost during a migration") {
  const ControlReply& cancel = request(VmCommand{"web", VmCommandKind::migrate_cancel});
  set_domain(n2, DomainState::absent, StopCause::guest_shutdown);
  finish<DispatchMigration>(n2, Outcome::failed_without_effect, DomainState::absent);
  finish<DispatchStop>(n3, Outcome::done, DomainState::absent);
  CHECK_FALSE(cancel.more);
  CHECK(reply.code == ReplyCode::rejected);
}

TEST_CASE_METHOD(Migration, "controller: a stop command cancels a migration") {
  request(VmCommand{"web", VmCommandKind::stop});
  CHECK(count<CancelMigration>(n2) == 1);
  finish<DispatchMigration>(n2, Outcome::failed_without_effect, DomainState::running);
  CHECK(web().migration.problem == notice::migration_abort_vm_not_wanted);
}

TEST_CASE_METHOD(Migration, "controller: a migration that libvirt never aborts becomes unknown") {
  wait(5min);
  CHECK(count<CancelMigration>(n2) > 0);
  CHECK(count<RevokeAndQuery>(n2) == 0);
  wait(7min);
  CHECK(count<RevokeAndQuery>(n2) > 0);
}

TEST_CASE_METHOD(Migration, "controller: progress goes only to the clients that wait for that VM") {
  const ControlReply& other = request(NodeCommand{"n3", NodeCommandKind::drain, false, true});
  post(n2, CopyProgress{op, kWeb, gib(4), gib(2)});
  const Notice half = notice::migration_copy_progress(50, Bytes{gib(2)});
  CHECK(reply.notices == Notices{notice::progress_migration("web", half)});
  CHECK_FALSE(mentions(other, notice::progress_migration));
}

TEST_CASE_METHOD(Migration,
                 "controller: progress counts only from the source, during the migration") {
  const CopyProgress half{op, kWeb, gib(4), gib(2)};
  SECTION("not from another node") {
    multicast(n3, half);
  }
  SECTION("not from an isolated source") {
    form({n2});
    post(n2, half);
  }
  SECTION("not afterwards") {
    finish<DispatchMigration>(n2, Outcome::done, DomainState::absent);
    finish<FinishMigration>(n3, Outcome::done, DomainState::running);
    post(n2, half);
    multicast(n2, half);
  }
  SECTION("not for an unknown VM") {
    multicast(n2, CopyProgress{op, kUndeclared});
  }
  CHECK(count<CopyProgress>(n2) == 0);
  CHECK(at(n1).local_view().copies.empty());
}

TEST_CASE("controller: a migration uses the target's address if one is declared") {
  ClusterBuilder cluster = three_nodes();
  cluster.node_declaration("n3").address = "192.0.2.3";
  ControllerBench bench(cluster);
  bench.request(kMigrate);
  CHECK(bench.last<DispatchMigration>(n2).address == "192.0.2.3");
  CHECK(Migration().last<DispatchMigration>(n2).address == "n3");
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: a migration that is cancelled in time never begins") {
  nodes[n2].busy = true;
  const ControlReply& reply = request(kMigrate);
  request(VmCommand{"web", VmCommandKind::migrate_cancel});
  nodes[n2].busy = false;
  settle();
  CHECK(count<DispatchMigration>(n2) == 0);
  CHECK(reply.notices == Notices{notice::reply_migration_failed(
                             "web", "n2", notice::migration_abort_by_operator())});
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: no copy is admitted while an earlier resume is pending") {
  set_domain(n2, DomainState::paused_io_error);
  wait(10s);
  REQUIRE(count<ResumeGuest>(n2) == 1);
  set_domain(n2, DomainState::running);
  request(kMigrate);
  finish<DispatchMigration>(n2, Outcome::done, DomainState::absent);
  finish<FinishMigration>(n3, Outcome::done, DomainState::running);
  request(VmCommand{"web", VmCommandKind::migrate, true, "n2"});
  CHECK(count<AdmitMigration>(n2) == 0);
  post(n2, GuestResumed{kWeb});
  CHECK(count<AdmitMigration>(n2) == 1);
}

}  // namespace migration_test
