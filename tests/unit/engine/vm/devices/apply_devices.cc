#include "clusterd/engine/vm/devices/apply_devices.h"

#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/vm/devices/definition_status.h"
#include "clusterd/engine/vm/devices/device_tracker.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/definition.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/vm.h"
#include "tests/support/component_bench.h"

namespace apply_devices_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

RunningDevice disk(const std::string& source) {
  return {{.source = source, .written = true}, DeviceFacts{source}, "<disk/>"};
}

// web runs on n1 with the disk /san/base.
struct DeviceBench : ComponentBench {
  DomainCache domains;
  DeviceTracker tracker{domains};

  DeviceBench() {
    cluster.must(declaring({{"disk/vda", "/san/base"}}));
    begin_run(cluster.state(), web, web_state());
  }

  // `text` distinguishes declarations that have the same disks.
  ChangeConfiguration declaring(const std::map<std::string, std::string>& disks,
                                const std::string& name = "web", std::string text = "") {
    ChangeConfiguration change = cluster.change();
    DomainFacts& domain = change.upsert.vms[name].domain;
    domain.uuid = name == "web" ? web : VmId{numbered_uuid(3, 99)};
    domain.size = {gib(1), 1};
    for (const auto& [key, source] : disks) {
      domain.signatures[key] = disk(source).signature;
      domain.devices[key] = {source};
      text += key + source;
    }
    domain.xml = digest_of(text);
    change.upsert.domain_xml[domain.xml] = text;
    return change;
  }
  void report(DeviceChanges changes) {
    cluster.must(ReportDevices{web, web_state().generation, std::move(changes)}, n1);
  }
  void stop_web() { release_holder(cluster.state(), web, self_boot()); }
  const DomainFacts& effective() { return *effective_domain(state(), web_state()); }
  std::optional<Notice> blocker(const std::string& name = "web") {
    return disk_blocker(state(), cluster.vm_id(name), cluster.vm_state(name));
  }
  void find(DomainState found, ObservedDevices devices) {
    next_step();
    domains.query(*this, web);
    DomainQueried reply = reply_to<QueryDomain>(found);
    reply.found->devices = std::move(devices);
    domains.on(*this, reply);
    next_step();
    tracker.reconcile(*this, VmScope::all());
  }
};

}  // namespace

TEST_CASE("devices: a detail counts only if both sides give it") {
  const DeviceSignature declared{"/top", {{"backing1", "/base"}}};
  CHECK(is_same_device(declared, {"/top", {{"backing1", "/base"}, {"backing2", ""}}}));
  CHECK_FALSE(is_same_device(declared, {"/top", {{"backing1", ""}}}));
  CHECK(changes_between({{"disk/vdb", {.source = "/a", .optional = true}}}, {}).empty());
}

TEST_CASE_METHOD(DeviceBench, "devices: only the holder reports, and only about the current run") {
  const DeviceChanges changes{{"disk/vda", disk("/san/other")}};
  const Generation current = web_state().generation;
  CHECK(cluster.deliver(ReportDevices{web, current, changes}, n2).rejection ==
        notice::node_not_holder);
  web_state().generation = current.next();
  CHECK(cluster.deliver(ReportDevices{web, current, changes}, n1).rejection ==
        notice::stale_generation);
  CHECK(web_state().definition.changes.empty());
}

TEST_CASE_METHOD(DeviceBench, "devices: the target of a migration reports only once it resumes") {
  const NodeBoot target = cluster.host("n2");
  web_state().holders[target];
  VmOperation& operation = open_operation(VmOpKind::migrate);
  CHECK(may_report_devices(web_state(), self_boot()));
  CHECK_FALSE(may_report_devices(web_state(), target));
  operation.executor = target;
  operation.kind = GENERATE(VmOpKind::migrate_finish, VmOpKind::migrate_cleanup);
  CHECK(may_report_devices(web_state(), target) == (operation.kind == VmOpKind::migrate_finish));
}

TEST_CASE_METHOD(DeviceBench, "devices: hot-plugged vCPUs and memory count in the size") {
  report({{"vcpu", RunningDevice{{.source = "3", .vcpus = 3}, {}, "<vcpu/>"}},
          {"memory/0", RunningDevice{{.source = "dimm", .memory = gib(2)}, {}, "<memory/>"}}});
  CHECK(effective().size == Resources{gib(3), 3});
  CHECK(web_state().size == Resources{gib(3), 3});
  CHECK(resolved(state(), web_state())->size == Resources{gib(3), 3});
}

TEST_CASE_METHOD(DeviceBench, "devices: an attached LUKS disk warns where it would be decrypted") {
  const bool backed_up = GENERATE(false, true);
  const bool replicated = GENERATE(false, true);
  if (backed_up) cluster.declaration("web").policy.backup.emplace().repository = "vault";
  if (replicated) cluster.state().sites.plans["shop"].vms[web];
  RunningDevice encrypted = disk("/san/luks");
  Need key;
  key.details[need_detail::kDecrypts] = "yes";
  encrypted.facts->needs = {key};
  report({{"disk/vdb", encrypted}});
  report({{"disk/vdc", disk("/san/plain")}});

  const auto warnings = [&](const Notice& warning) {
    return std::ranges::count(state().history, warning,
                              [](const auto& event) { return event.second.notice; });
  };
  CHECK(warnings(notice::backup_scratch_decrypted("web", "vdb")) == (backed_up ? 1 : 0));
  CHECK(warnings(notice::config_journal_decrypted("web", "vdb")) == (replicated ? 1 : 0));
  CHECK(warnings(notice::backup_scratch_decrypted("web", "vdc")) == 0);
}

TEST_CASE_METHOD(DeviceBench, "devices: a declared change is pending, and is not drift") {
  cluster.must(declaring({{"disk/vda", "/san/new"}}));
  find(DomainState::running, {{{"disk/vda", disk("/san/base")}}});
  CHECK(none<ReportDevices>());
  const DefinitionReport status = report_definition(state(), web);
  CHECK(status.drift.empty());
  CHECK(status.pending.at(0).declared == "/san/new");
}

TEST_CASE_METHOD(DeviceBench, "devices: an unrelated change of the XML keeps an attached disk") {
  report({{"disk/vdb", disk("/san/data")}});
  cluster.must(declaring({{"disk/vda", "/san/base"}}, "web", "more memory"));
  CHECK(effective().devices.at("disk/vdb").writes == "/san/data");
  cluster.must(declaring({{"disk/vda", "/san/base"}, {"disk/sda", "/san/data"}}));
  CHECK_FALSE(effective().devices.contains("disk/vdb"));
}

TEST_CASE_METHOD(DeviceBench, "devices: an outdated disk is rejected under any name (R31)") {
  report({{"disk/vda", disk("/san/overlay")}});
  if (GENERATE(false, true)) {
    stop_web();
    cluster.delete_vm("web");
    REQUIRE_FALSE(state().vms.contains(web));
  }
  ChangeConfiguration change =
      declaring({{GENERATE("disk/vda", "disk/sdb"), "/san/base"}}, "web", "x");
  // The decision is replaced, as if the proposing node had not seen the switch.
  change.decision = decision_for(state());
  const Applied applied = apply(cluster.state(), entry_of(n2, change));
  CHECK(applied.rejection.value().contains(notice::disk_outdated));
  change.force_vms = {"web"};
  cluster.must(change);
  CHECK_FALSE(blocker());
  CHECK(writes_disk(effective().signatures, "/san/base"));
}

TEST_CASE_METHOD(DeviceBench, "devices: a pending declaration of a disk that is then switched") {
  cluster.must(declaring({{"disk/sda", "/san/base"}}));
  report({{"disk/vda", disk("/san/overlay")}});
  stop_web();
  const StartVm start{web, web_state().generation, self_boot()};
  CHECK(cluster.deliver(start).rejection == notice::disk_outdated);
}

TEST_CASE_METHOD(DeviceBench, "devices: a disk whose XML cannot be recorded blocks the start") {
  RunningDevice overlay = disk("/san/overlay");
  overlay.xml = GENERATE(std::string(), std::string(kRecordedXmlLimit + 1, 'x'));
  report({{"disk/vda", overlay}});
  CHECK(blocker() == notice::disk_not_recorded);
  cluster.must(declaring({{"disk/vda", "/san/overlay"}}));
  CHECK_FALSE(blocker());
}

TEST_CASE_METHOD(DeviceBench, "devices: a change cannot both force and delete a VM") {
  ChangeConfiguration change = declaring({{"disk/vda", "/san/base"}});
  change.force_vms = change.delete_vms = {"web"};
  CHECK(check_outdated_disks(state(), change).size() == 1);
}

TEST_CASE_METHOD(DeviceBench, "devices: two VMs do not write one attached disk") {
  cluster.must(declaring({{"disk/vda", "/san/db"}}, "db"));
  report({{"disk/vdb", disk("/san/db")}, {"disk/vdc", disk("/san/data")}});
  CHECK(blocker("db") == notice::disk_written_by_other_vm);
  report({{"disk/vdb", std::nullopt}});
  CHECK_FALSE(blocker("db"));
  const auto rejection = cluster.deliver(declaring({{"disk/vda", "/san/data"}}, "db")).rejection;
  CHECK(rejection.value().contains(notice::disk_used_by_vm));
}

TEST_CASE_METHOD(DeviceBench, "devices: the former disks are bounded and include the declared") {
  for (std::size_t i = 0; i < 2 * kFormerDisksPerVm; ++i) {
    report({{"disk/vda", disk("/san/" + std::to_string(i))}});
  }
  CHECK(state().former_disks.at(web).size() == kFormerDisksPerVm);
  CHECK(find_outdated(state(), web, "/san/base") != nullptr);
}

TEST_CASE_METHOD(DeviceBench, "device tracker: a change stays on disk until it is durable") {
  find(DomainState::running, {{{"disk/vda", disk("/san/overlay")}}});
  CHECK(only<KeepDevices>().devices);
  cluster.must(only<ReportDevices>(), n1);
  proposal_delivered(only<ReportDevices>());
  bool& condition = GENERATE(false, true) ? all_durable : membership.quorum.quorate;
  condition = false;
  next_step();
  tracker.reconcile(*this, VmScope::all());
  CHECK(none<KeepDevices>());
  condition = true;
  tracker.reconcile(*this, {});
  CHECK_FALSE(only<KeepDevices>().devices);
}

TEST_CASE_METHOD(DeviceBench, "device tracker: a failed start ignores an earlier run's devices") {
  open_operation(VmOpKind::start);
  ObservedDevices saved{{{"disk/vda", disk("/san/earlier")}}, true};
  CHECK(log_final_devices(*this, web, saved));
  saved.started_by = kOp;
  CHECK_FALSE(log_final_devices(*this, web, saved));
  CHECK(only<ReportDevices>().changes.contains("disk/vda"));
}

TEST_CASE_METHOD(DeviceBench, "devices: an unlogged switch to a former disk is missed (R31)") {
  report({{"disk/vda", disk("/san/overlay")}});
  const bool committed = GENERATE(false, true);
  if (committed) report({{"disk/vda", disk("/san/base")}});
  const std::string logged = committed ? "/san/base" : "/san/overlay";
  const std::string unlogged = committed ? "/san/overlay" : "/san/base";
  cluster.wait(Duration(1000));
  const MachineId machine = cluster.node_state("n1").machine;
  cluster.dies("n1");
  web_state().holders[cluster.host("n2")].state = DomainState::running;
  web_state().last_host = cluster.host("n2");
  // The disk that was logged is no cause for an alarm, even if the VM has left it since.
  cluster.must(ReportDevices{web, web_state().generation, {{"disk/vda", disk("/san/next")}}}, n2);
  CHECK(late_changes(state(), web, n1, {{"disk/vda", disk(logged)}}).empty());

  cluster.joins(n1, another_boot(), machine);
  const DeviceChanges saved{{"disk/vda", disk(unlogged)}};
  cluster.must(ReportDevices{web, web_state().generation, saved, true}, n1);
  CHECK(blocker() == notice::disk_missed);
  CHECK(find_outdated(state(), web, unlogged) != nullptr);
  web_state().definition.missed.clear();
  CHECK(late_changes(state(), web, n1, {{"disk/vda", disk(unlogged)}}).empty());
}

TEST_CASE_METHOD(DeviceBench, "devices: a VM that could not start is not stopped for a restart") {
  cluster.declaration("web").policy.health.emplace().guest_agent.emplace();
  web_state().holders.at(self_boot()).health = Health::unhealthy;
  REQUIRE(plan_vms(state(), cluster.now()).intents.size() == 1);
  web_state().definition.missed["disk/vda"] = {n2, "/san/overlay"};
  CHECK(plan_vms(state(), cluster.now()).intents.empty());
  const StopVm stop{web, web_state().generation, self_boot(), Cause::unhealthy};
  CHECK(cluster.deliver(stop).rejection == notice::disk_missed);
  CHECK(cluster.deliver(VmCommandEntry{web, VmCommandKind::restart}).rejection ==
        notice::disk_missed);
}

}  // namespace apply_devices_test
