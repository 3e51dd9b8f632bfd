// What may come between the two parts of a migration (R24), and orders to move.
#include <catch2/catch.hpp>

#include "tests/support/logged_cluster.h"

using namespace clusterd;
using namespace clusterd::test;

namespace {

// web is on its way from n1 to n2.
struct Migration : LoggedCluster {
  OpId op;

  Migration() {
    must(MigrateVm{web, {}, host("n1"), host("n2")});
    op = vm_state("web").operation.value().id;
  }
  VmClosed failed(DomainState found, StopCause cause = StopCause::none) {
    return {op, web, Outcome::failed_without_effect, found, "", cause};
  }
};

}  // namespace

TEST_CASE("migration: a VM that runs twice does not move") {
  LoggedCluster lab;
  lab.run("web", "n3");
  CHECK(lab.say(MigrateVm{lab.web, {}, lab.host("n1"), lab.host("n2")}).refusal ==
        "that host does not hold it alone");
}

TEST_CASE("migration: only the present daemon of the target lets a guest in") {
  Migration lab;
  const AdmitVm admit{lab.op, lab.web};
  lab.say(admit, n3);
  const Message earlier{lab.state().position.epoch, Incarnation(99), lab.now(), admit};
  apply(lab.state(), {n2, earlier, Digest(1)});
  CHECK_FALSE(lab.vm_state("web").operation->admitted);
}

TEST_CASE("migration: a guest that shuts itself down on its way stays off") {
  Migration lab;
  lab.must(lab.failed(DomainState::absent, StopCause::guest_shutdown), n1);
  CHECK(lab.vm_state("web").operation->kind == VmOpKind::discard);
  CHECK_FALSE(should_run(lab.vm_state("web")));
}

TEST_CASE("migration: the copy of a lost guest holds the VM until it is gone") {
  Migration lab;
  lab.must(lab.failed(DomainState::absent), n1);
  lab.must(lab.failed(DomainState::paused));
  CHECK(lab.vm_state("web").operation.value().unknown);
  CHECK(holds_vms(lab.state(), lab.host("n2")));
}

TEST_CASE("migration: it goes on when a third host dies on which the VM was found") {
  Migration lab;
  lab.must(Report{lab.web, {}, DomainState::running}, n3);
  lab.dies("n3");
  CHECK(lab.vm_state("web").operation.value().kind == VmOpKind::migrate);
  CHECK(lab.vm_state("web").holders.size() == 2);
}

TEST_CASE("migration: a copy that was left is not the VM, and stays until it is seen gone") {
  Migration lab;
  lab.must(lab.failed(DomainState::running), n1);
  const Report paused{lab.web, {}, DomainState::paused};
  CHECK(lab.say(paused, n2).refusal == "that is a copy, and to be destroyed");
  CHECK(lab.say(paused, n1).refusal == "");
  lab.must(VmClosed{lab.op, lab.web, Outcome::unknown, DomainState::absent});
  CHECK(lab.vm_state("web").leftover);
}

TEST_CASE("migration: a deleted VM is known until both its guest and its copy are gone") {
  Migration lab;
  lab.must(lab.failed(DomainState::running), n1);
  lab.leaves_ring(n1);
  lab.delete_vm("web");
  const Body death = lab.forced(NodeOrderKind::confirm_dead, "n1");
  const Body destroyed = VmClosed{lab.op, lab.web, Outcome::done, DomainState::absent};
  const bool death_first = GENERATE(true, false);
  lab.must(death_first ? death : destroyed);
  CHECK(lab.state().vms.contains(lab.web));
  lab.must(death_first ? destroyed : death);
  CHECK(lab.state().vms.empty());
}

TEST_CASE("migration: an order takes along those of a group that run, if they can move") {
  LoggedCluster lab;
  lab.vm("db", {.on = "n1"}).vm("off").order("off", DesiredState::stopped);
  lab.declaration("web").policy.placement->together_with = {"db", "off"};
  const bool tied = GENERATE(false, true);
  if (tied) lab.declaration("db").policy.migration = MigrationPolicy::never;
  CHECK(lab.say(OrderVm{lab.web, VmOrderKind::migrate}).refusal.empty() == !tied);
  CHECK(lab.vm_state("db").moving.ordered == !tied);
  CHECK_FALSE(lab.vm_state("off").moving.ordered);
}

TEST_CASE("migration: an order that costs the reserve is refused, or warned of") {
  LoggedCluster lab;
  // n3 has room for all of big only while it is empty.
  lab.vm("big", {.on = "n2", .memory = gib(62)}).vm("db", {.on = "n1"});
  const bool warn = GENERATE(false, true);
  if (warn) lab.state().config.cluster.admission = Admission::warn;
  const Applied applied = lab.say(OrderVm{lab.web, VmOrderKind::migrate, 1, n3});
  CHECK_THAT(warn ? applied.note : applied.refusal, Catch::Contains("the reserve"));
  CHECK(lab.vm_state("web").moving.ordered == warn);
}
