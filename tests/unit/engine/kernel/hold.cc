// Holds after an external migration (R30).
#include "clusterd/engine/kernel/hold.h"

#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/notices/admin.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace hold_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

struct Departures : LoggedCluster {
  void report(DomainState found, ExternalMigration external, StopCause cause = StopCause::none) {
    must(ReportVm{.vm = web,
                  .generation = vm_state("web").generation,
                  .state = found,
                  .cause = cause,
                  .external = external},
         n1);
  }
  void depart() { report(DomainState::absent, ExternalMigration::departed); }
  void close(Outcome outcome, ExternalMigration external) {
    const OpId op = vm_state("web").operation.value().id;
    must(VmOperationResult{.op = op, .vm = web, .outcome = outcome, .external = external}, n1);
  }
  StatusReport status() { return report_status(state(), {}, now()); }
  void n1_returns() { joins(n1, another_boot(), node_state("n1").machine); }
  bool starts() { return !deliver(StartVm{web, vm_state("web").generation, host("n2")}).rejection; }
};

}  // namespace

TEST_CASE("hold: each kind of evidence places a hold and counts no failure") {
  Departures lab;
  SECTION("the hook's record") {
    lab.depart();
  }
  SECTION("libvirt's event") {
    lab.report(DomainState::absent, ExternalMigration::none, StopCause::migrated);
  }
  SECTION("an earlier report of the migration") {
    lab.report(DomainState::running, ExternalMigration::in_progress);
    lab.report(DomainState::absent, ExternalMigration::none);
  }
  SECTION("the record, at the end of a stop") {
    lab.must(StopVm{lab.web, {}, lab.host("n1"), Cause::restart_command});
    lab.close(Outcome::done, ExternalMigration::departed);
  }
  CHECK(lab.vm_state("web").hold == Hold{HoldCause::migrated, n1, lab.now()});
  CHECK(lab.vm_state("web").holders.empty());
  CHECK(lab.events(EventKind::vm_held).size() == 1);
  CHECK(lab.events(EventKind::vm_failed).empty());
  CHECK_FALSE(lab.starts());
}

TEST_CASE("hold: the death of the source places a hold unless the migration was aborted") {
  Departures lab;
  const bool aborted = GENERATE(false, true);
  lab.report(DomainState::running, ExternalMigration::in_progress);
  if (aborted) lab.report(DomainState::running, ExternalMigration::none);
  lab.dies("n1");
  CHECK(lab.vm_state("web").hold.has_value() == !aborted);
  CHECK(lab.starts() == aborted);
}

TEST_CASE("hold: a migration by the cluster places no hold, whatever its outcome") {
  Departures lab;
  lab.must(MigrateVm{lab.web, {}, lab.host("n1"), lab.host("n2")});
  lab.close(GENERATE(Outcome::done, Outcome::failed_without_effect), ExternalMigration::none);
  lab.report(DomainState::absent, ExternalMigration::none, StopCause::migrated);
  CHECK_FALSE(lab.vm_state("web").hold);
}

TEST_CASE("hold: the target does not resume its copy if an external migration took the guest") {
  Departures lab;
  lab.must(MigrateVm{lab.web, {}, lab.host("n1"), lab.host("n2")});
  lab.close(Outcome::done, ExternalMigration::departed);
  CHECK(lab.vm_state("web").hold);
  CHECK(lab.vm_state("web").operation.value().kind == VmOpKind::migrate_cleanup);
}

TEST_CASE("hold: only a release ends it, and the old record does not place it again") {
  Departures lab;
  lab.depart();
  for (const auto kind : {VmCommandKind::stop, VmCommandKind::start, VmCommandKind::restart,
                          VmCommandKind::unmanage, VmCommandKind::manage, VmCommandKind::migrate}) {
    lab.deliver(VmCommandEntry{lab.web, kind});
    CHECK(lab.vm_state("web").hold);
    CHECK_FALSE(lab.starts());
  }
  lab.must(VmCommandEntry{lab.web, VmCommandKind::release});
  lab.depart();
  CHECK(lab.starts());
}

TEST_CASE("hold: the disks of a held VM stay reserved until it is released") {
  Departures lab;
  lab.state().config.vms["web"].domain.devices["disk/vda"] = {"/san/web"};
  lab.vm_state("web").definition.disks = {"/san/web"};
  lab.depart();
  ChangeConfiguration moved = lab.change();
  moved.upsert.vms["web"] = lab.state().config.vms.at("web");
  moved.upsert.vms["web"].domain.devices["disk/vda"] = {"/san/other"};
  lab.must(moved);
  const auto clone = [&] {
    ChangeConfiguration change = lab.change();
    VmDeclaration& declaration = change.upsert.vms["clone"] = moved.upsert.vms["web"];
    declaration.domain.uuid = VmId{numbered_uuid(3, 99)};
    declaration.domain.devices["disk/vda"] = {"/san/web"};
    change.upsert.domain_xml[digest_of("<domain/>")] = "<domain/>";
    declaration.domain.xml = digest_of("<domain/>");
    return lab.deliver(change).rejection;
  };
  CHECK(clone().value().contains(notice::disk_used_by_held_vm));
  lab.delete_vm("web");
  CHECK(clone().value().contains(notice::disk_used_by_held_vm));
  lab.must(VmCommandEntry{lab.web, VmCommandKind::release});
  CHECK_FALSE(lab.state().vms.contains(lab.web));
  CHECK_FALSE(clone());
}

TEST_CASE("hold: a source that stays paused or leaves a process does not prove an abort") {
  Departures lab;
  lab.report(DomainState::running, ExternalMigration::in_progress);
  lab.report(GENERATE(DomainState::paused_incoming, DomainState::unknown), ExternalMigration::none);
  SECTION("the source dies") {
    lab.dies("n1");
  }
  SECTION("the remaining domain is destroyed") {
    lab.report(DomainState::absent, ExternalMigration::none, StopCause::destroyed);
  }
  CHECK(lab.vm_state("web").hold);
}

TEST_CASE("hold: a departure record counts while the source's process still exists") {
  Departures lab;
  lab.report(DomainState::unknown, ExternalMigration::departed);
  lab.dies("n1");
  CHECK(lab.vm_state("web").hold);
}

TEST_CASE("hold: the record of a fenced node counts during and after the recovery") {
  Departures lab;
  lab.dies("n1");
  const Generation queried = lab.vm_state("web").generation;
  REQUIRE(lab.starts());
  const bool recovered = GENERATE(false, true);
  if (recovered) {
    const OpId op = lab.vm_state("web").operation.value().id;
    lab.must(VmOperationResult{op, lab.web, Outcome::done, DomainState::running}, n2);
  }
  lab.n1_returns();
  lab.must(ReportVm{.vm = lab.web, .generation = queried, .external = ExternalMigration::departed},
           n1);
  REQUIRE(lab.vm_state("web").hold);
  CHECK(lab.status().vms.at(0).state == (recovered ? VmStatus::duplicate : VmStatus::held));
  lab.must(VmCommandEntry{lab.web, VmCommandKind::release});
  lab.depart();
  CHECK_FALSE(lab.vm_state("web").hold);
}

TEST_CASE("hold: a late record of a save lets the VM resume only if it has not run since") {
  Departures lab;
  const bool recovered = GENERATE(false, true);
  lab.dies("n1");
  if (recovered) {
    REQUIRE(lab.starts());
    const OpId op = lab.vm_state("web").operation.value().id;
    lab.must(VmOperationResult{op, lab.web, Outcome::done, DomainState::running}, n2);
  }
  lab.n1_returns();
  lab.must(ReportVm{.vm = lab.web, .external = ExternalMigration::departed, .saved = true}, n1);
  REQUIRE(lab.vm_state("web").hold);
  CHECK(is_saved_on(lab.vm_state("web"), n1) == !recovered);
}

TEST_CASE("hold: a saved VM starts after its release only when its source has reported again") {
  Departures lab;
  lab.must(ReportVm{.vm = lab.web,
                    .generation = lab.vm_state("web").generation,
                    .external = ExternalMigration::departed,
                    .saved = true},
           n1);
  CHECK(hold_reason(lab.state(), lab.vm_state("web")) == notice::hold_may_resume);
  lab.must(VmCommandEntry{lab.web, VmCommandKind::release});
  CHECK_FALSE(lab.starts());
  lab.must(ReportAbsent{{lab.web}}, n1);
  CHECK(lab.starts());
}

TEST_CASE("hold: the record that a dropped incoming copy leaves on its target places no hold") {
  Departures lab;
  const auto fails = [&](NodeId source) {
    const OpId op = lab.vm_state("web").operation.value().id;
    lab.must(VmOperationResult{op, lab.web, Outcome::failed_without_effect, DomainState::running},
             source);
  };
  lab.dies("n1");
  REQUIRE(lab.starts());
  const OpId start = lab.vm_state("web").operation.value().id;
  lab.must(VmOperationResult{start, lab.web, Outcome::done, DomainState::running}, n2);
  NodeId target = n1;
  const auto migrate_to = [&](const char* name) {
    lab.must(MigrateVm{lab.web, lab.vm_state("web").generation, lab.host("n2"), lab.host(name)});
  };
  SECTION("the target had lost the VM earlier") {
    lab.n1_returns();
    lab.state().view.voters.at(n1).phase = MemberPhase::synced;
    lab.must(InventoryDone{lab.node_state("n1").facts}, n1);
    lab.wait(std::chrono::hours(1));
    migrate_to("n1");
    fails(n2);
  }
  SECTION("the target dies during the migration") {
    lab.n1_returns();
    target = n3;
    migrate_to("n3");
    lab.dies("n3");
    fails(n2);
    lab.joins(n3, BootId{numbered_uuid(8, 3)}, lab.node_state("n3").machine);
  }
  lab.must(ReportVm{.vm = lab.web, .external = ExternalMigration::departed}, target);
  CHECK_FALSE(lab.vm_state("web").hold);
}

TEST_CASE("hold: a hold from another node's record does not discard a completed migration") {
  Departures lab;
  lab.must(MigrateVm{lab.web, {}, lab.host("n1"), lab.host("n2")});
  lab.vm_state("web").hold = Hold{HoldCause::migrated, n3, lab.now()};
  lab.close(Outcome::done, ExternalMigration::none);
  CHECK(lab.vm_state("web").operation.value().kind == VmOpKind::migrate_finish);
}

TEST_CASE("hold: a release is a recovery, which admission control does not reject") {
  Departures lab;
  lab.depart();
  lab.state().config.cluster.reserve_host_failures = 1;
  lab.state().config.cluster.admission = Admission::enforce;
  for (const char* name : {"n2", "n3"}) lab.node_state(name).facts.total.memory = 1;
  lab.must(VmCommandEntry{lab.web, VmCommandKind::release});
  CHECK(lab.events(EventKind::alarm).size() == 1);  // the reserve is lost
  CHECK(ran_before(lab.vm_state("web")));
}

TEST_CASE("hold: it survives when the VM is deleted and declared again") {
  Departures lab;
  VmDeclaration declaration = lab.state().config.vms.at("web");
  declaration.domain.xml = digest_of("<domain/>");
  lab.depart();
  lab.delete_vm("web");
  ChangeConfiguration again = lab.change();
  again.upsert.vms["web"] = declaration;
  again.upsert.domain_xml[declaration.domain.xml] = "<domain/>";
  lab.must(again);
  CHECK(lab.vm_state("web").hold);
}

TEST_CASE("hold: a VM from a restore point is held by the change that declares it") {
  Departures lab;
  ChangeConfiguration change = lab.change();
  VmDeclaration& vm = change.upsert.vms["restored"] = lab.state().config.vms.at("web");
  vm.domain.uuid = VmId{numbered_uuid(3, 99)};
  vm.domain.xml = digest_of("<domain/>");
  vm.policy.state = DesiredState::stopped;
  change.upsert.domain_xml[vm.domain.xml] = "<domain/>";
  change.from_point = true;
  lab.must(change);
  const VmCommandEntry start{VmId{numbered_uuid(3, 99)}, VmCommandKind::start};
  CHECK(lab.deliver(start).rejection == notice::vm_held);
}

TEST_CASE("hold: a deleted VM is found for its release after another one has taken its name") {
  Departures lab;
  lab.depart();
  lab.delete_vm("web");
  lab.state().vms[VmId{numbered_uuid(3, 99)}].name = "web";
  CHECK(held_vm_by_name(lab.state(), "web") == lab.web);
  CHECK_FALSE(held_vm_by_name(lab.state(), "other"));
}

TEST_CASE("hold: a VM that only an operator can unblock raises an alarm") {
  Departures lab;
  const std::size_t before = lab.status().alarms.size();
  const auto found = GENERATE(DomainState::paused_incoming, DomainState::unknown);
  lab.report(found, ExternalMigration::none);
  CHECK(lab.status().vms.at(0).state ==
        (found == DomainState::unknown ? VmStatus::unknown : VmStatus::paused));
  CHECK(lab.status().alarms.size() == before + 1);
}

}  // namespace hold_test
