// Events between the two phases of a migration (R24), and `vm migrate` commands.

#include "clusterd/engine/kernel/upgrade.h"
#include "clusterd/engine/vm/constraints/violations.h"
#include "clusterd/notices/migration.h"
#include "clusterd/notices/reserve.h"
#include "clusterd/notices/vm.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace apply_migration_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// web is being migrated from n1 to n2.
struct Migration : LoggedCluster {
  OpId op;

  Migration() {
    state().feature_level = kCopyProgressLevel;
    must(MigrateVm{web, {}, host("n1"), host("n2")});
    op = vm_state("web").operation.value().id;
  }
  VmOperationResult failed(DomainState found, StopCause cause = StopCause::none) {
    return {op, web, Outcome::failed_without_effect, found, "", cause};
  }
};

}  // namespace

TEST_CASE("migration: a VM that runs on two nodes is not migrated") {
  LoggedCluster lab;
  lab.run("web", "n3");
  CHECK(lab.deliver(MigrateVm{lab.web, {}, lab.host("n1"), lab.host("n2")}).rejection ==
        notice::migration_source_not_sole_holder);
}

TEST_CASE("migration: only the current daemon of the target can admit the guest") {
  Migration lab;
  const AdmitVm admit{lab.op, lab.web};
  lab.deliver(admit, n3);
  const Message earlier{lab.state().position.epoch, Incarnation(99), lab.now(), admit};
  apply(lab.state(), {n2, earlier, Digest(1)});
  CHECK_FALSE(lab.vm_state("web").operation->migration->admitted);
}

TEST_CASE("migration: only the source extends the deadline, and the first one is kept") {
  Migration lab;
  const ClusterTime first = lab.vm_state("web").operation->deadline;
  lab.wait(kMigrationPeriod);
  CHECK(lab.deliver(ExtendMigration{lab.op, lab.web}, n2).rejection == notice::operation_not_open);
  lab.must(ExtendMigration{lab.op, lab.web}, n1);
  lab.must(ExtendMigration{lab.op, lab.web}, n1);
  const VmOperation& operation = lab.vm_state("web").operation.value();
  CHECK(operation.deadline == lab.state().time + kMigrationPeriod);
  CHECK(operation.migration->first_deadline == first);
}

TEST_CASE("migration: a guest that has outpaced its copy is not moved for a rule") {
  Migration lab;
  VmOperationResult result = lab.failed(DomainState::running);
  result.outpaced = true;
  lab.must(result, n1);
  lab.must(lab.failed(DomainState::absent), n2);
  CHECK(live_migration_blocker(lab.state(), lab.web).value().reason == notice::migration_abandoned);
}

TEST_CASE("migration: a cluster with older daemons gets their default timeout") {
  LoggedCluster lab;
  ChangeConfiguration change;
  change.upsert.cluster.emplace();
  const auto stored = [&] {
    return with_supported_defaults(lab.state(), change).upsert.cluster->migration.timeout;
  };
  lab.state().feature_level = kCopyProgressLevel;
  CHECK(stored() == Duration(0));
  lab.state().feature_level = kCopyProgressLevel - 1;
  CHECK(stored() == std::chrono::minutes(10));
}

TEST_CASE("migration: a guest that shuts itself down during the transfer stays off") {
  Migration lab;
  lab.must(lab.failed(DomainState::absent, StopCause::guest_shutdown), n1);
  CHECK(lab.vm_state("web").operation->kind == VmOpKind::migrate_cleanup);
  CHECK_FALSE(should_run(lab.vm_state("web")));
}

TEST_CASE("migration: after the guest is lost, the target holds the VM until its copy is gone") {
  Migration lab;
  lab.must(lab.failed(DomainState::absent), n1);
  lab.must(lab.failed(DomainState::paused));
  CHECK(lab.vm_state("web").operation.value().unknown);
  CHECK(holds_vms(lab.state(), lab.host("n2")));
}

TEST_CASE("migration: the death of a third node that holds the VM does not abort the migration") {
  Migration lab;
  lab.must(ReportVm{lab.web, {}, DomainState::running}, n3);
  lab.dies("n3");
  CHECK(lab.vm_state("web").operation.value().kind == VmOpKind::migrate);
  CHECK(lab.vm_state("web").holders.size() == 2);
}

TEST_CASE("migration: a stale copy is not adopted, and is tracked until it is reported absent") {
  Migration lab;
  lab.must(lab.failed(DomainState::running), n1);
  const ReportVm paused{lab.web, {}, DomainState::paused};
  CHECK(lab.deliver(paused, n2).rejection == notice::report_of_stale_target);
  CHECK_FALSE(lab.deliver(paused, n1).rejection);
  lab.must(VmOperationResult{lab.op, lab.web, Outcome::unknown, DomainState::absent});
  CHECK(lab.vm_state("web").stale_target);
}

TEST_CASE("migration: a deleted VM is kept until both its guest and its copy are gone") {
  Migration lab;
  lab.must(lab.failed(DomainState::running), n1);
  lab.leaves_ring(n1);
  lab.delete_vm("web");
  const Body death = lab.forced(NodeCommandKind::confirm_dead, "n1");
  const Body destroyed = VmOperationResult{lab.op, lab.web, Outcome::done, DomainState::absent};
  const bool death_first = GENERATE(true, false);
  lab.must(death_first ? death : destroyed);
  CHECK(lab.state().vms.contains(lab.web));
  lab.must(death_first ? destroyed : death);
  CHECK(lab.state().vms.empty());
}

TEST_CASE(
    "migration: a command includes the running VMs of an affinity group, if all can migrate") {
  LoggedCluster lab;
  lab.vm("db", {.on = "n1"}).vm("off").command("off", DesiredState::stopped);
  lab.declaration("web").policy.placement->affinity = {"db", "off"};
  const bool pinned = GENERATE(false, true);
  if (pinned) lab.declaration("db").policy.migration = MigrationPolicy::never;
  const Applied applied = lab.deliver(VmCommandEntry{lab.web, VmCommandKind::migrate});
  CHECK(applied.rejection.has_value() == pinned);
  CHECK(lab.vm_state("db").migration.requested.has_value() == !pinned);
  CHECK_FALSE(lab.vm_state("off").migration.requested);
}

TEST_CASE("migration: a command that would break the reserve is rejected or gets a warning") {
  LoggedCluster lab;
  // `big` fits on n3 only while n3 is empty.
  lab.vm("big", {.on = "n2", .memory = gib(62)}).vm("db", {.on = "n1"});
  const bool warn = GENERATE(false, true);
  if (warn) lab.state().config.cluster.admission = Admission::warn;
  const Applied applied = lab.deliver(VmCommandEntry{lab.web, VmCommandKind::migrate, 1, n3});
  const Notice result = (warn ? applied.note : applied.rejection).value();
  CHECK(result.contains(warn ? notice::admission_reserve_broken : notice::admission_denied));
  CHECK(lab.vm_state("web").migration.requested.has_value() == warn);
}

}  // namespace apply_migration_test
