#include "clusterd/engine/vm/fault_tolerance/declaration_checks.h"

#include "clusterd/domain/domain.h"
#include "clusterd/engine/admin/commands/removals.h"
#include "clusterd/engine/placement/secondaries/pair_status.h"
#include "clusterd/engine/placement/secondaries/plan_secondaries.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/model/config/storage_queries.h"
#include "clusterd/notices/definition.h"
#include "clusterd/notices/fault_tolerance.h"
#include "clusterd/notices/scheduler.h"
#include "tests/support/domain_text.h"
#include "tests/support/logged_cluster.h"

namespace fault_tolerance_checks_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

const std::string kDisk = file_disk("/san/web");

std::string nic(char number, const std::string& model = "virtio") {
  return std::string("<interface type='bridge'><mac address='52:54:00:00:00:0") + number +
         "'/><source bridge='br0'/><model type='" + model + "'/></interface>";
}

struct PairCluster : LoggedCluster {
  PairCluster() {
    for (const NodeId id : {n1, n2}) state().nodes.at(id).facts.qemu_version = kFaultTolerantQemu;
    set_domain(kDisk + nic('1'));
    next = state().config;
    policy().fault_tolerant = true;
  }
  void set_domain(const std::string& devices, const std::string& more = "") {
    const auto read = domain::read(domain_text('a', devices, "<memory>65536</memory>" + more));
    REQUIRE(read.problems.empty());
    for (Configuration* config : {&state().config, &next}) {
      config->vms["web"].domain = read.facts;
      config->vms["web"].domain.uuid = web;
    }
  }
  VmPolicy& policy() { return next.vms["web"].policy; }
  std::vector<Notice> errors() {
    std::vector<Notice> notices;
    for (const Finding& one : check_fault_tolerance(state(), next)) {
      if (one.severity == Severity::error) notices.push_back(one.notice);
    }
    return notices;
  }
  bool rejects(const NoticeCode& code) {
    return std::ranges::any_of(errors(), [&](const Notice& one) { return one.contains(code); });
  }

  Configuration next;
};

}  // namespace

TEST_CASE_METHOD(PairCluster, "fault tolerance: a plain VM is accepted with a warning") {
  CHECK(errors().empty());
  CHECK(check_fault_tolerance(state(), next).size() == 1);
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: each unsupported device is named") {
  const std::pair<std::string, const NoticeCode&> cases[] = {
      {"", notice::feature_disk_count},
      {kDisk + disk_text("file", "<source file='/san/b'/>", "vdb"), notice::feature_disk_count},
      {disk_text("file", "<source file='/san/web'/>", "sda"), notice::feature_disk},
      {disk_text("block", "<source dev='/dev/vg/web'/>"), notice::feature_disk},
      {file_disk("/san/web", "<shareable/>"), notice::feature_disk},
      {kDisk + nic('1') + nic('2'), notice::feature_interfaces},
      {kDisk + nic('1', "e1000"), notice::feature_interface_model},
      {kDisk + "<tpm><backend type='emulator'/></tpm>", notice::feature_firmware_state},
      {kDisk + "<hostdev mode='subsystem' type='pci'><source><address bus='1' slot='0' "
               "function='0'/></source></hostdev>",
       notice::feature_host_resource}};
  for (const auto& [devices, code] : cases) {
    CAPTURE(devices);
    set_domain(devices);
    CHECK(rejects(code));
  }
  set_domain(kDisk, "<memoryBacking><hugepages/></memoryBacking>");
  CHECK(rejects(notice::feature_host_resource));
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: each unsupported policy is named") {
  policy().backup.emplace().repository = "vault";
  policy().resources = {"lun"};
  policy().failback = Failback::automatic;
  next.recovery_plans["shop"].vms = {"web"};
  next.vms["other"].policy.placement.emplace().anti_affinity = {"web"};
  CHECK(rejects(notice::feature_backup_policy));
  CHECK(rejects(notice::feature_resources));
  CHECK(rejects(notice::feature_failback));
  CHECK(rejects(notice::feature_recovery_plan));
  CHECK(rejects(notice::feature_affinity));
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: a declared IPv6 address is rejected") {
  std::vector<std::string>& addresses = next.vms["web"].hardware.networks["eth0"].address;
  addresses = {"192.0.2.7/24"};
  CHECK(errors().empty());
  addresses.push_back("2001:db8::7/64");
  CHECK(rejects(notice::feature_ipv6_address));
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: a secondary needs the CPU of the running guest") {
  state().config = next;
  for (const NodeId id : {n1, n2}) {
    state().nodes.at(id).facts.cpu_model = "EPYC";
    state().nodes.at(id).facts.cpu_features = Digest{id.value};
  }
  state().config.domain_xml[state().config.vms.at("web").domain.xml] = "<domain/>";
  declare_fault_tolerance(vm_state("web"), true);
  begin_replicable_run(state(), vm_state("web"), n1, false);
  CHECK_FALSE(check_secondary_node(state(), web, n2));
  state().config.vms["web"].domain.cpu.mode = CpuMode::host_passthrough;
  begin_replicable_run(state(), vm_state("web"), n1, false);
  state().config.vms["web"].domain.cpu.mode = CpuMode::custom;
  CHECK(check_secondary_node(state(), web, n2).value().contains(notice::excluded_cpu_pool));
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: the seed disk must be a file") {
  const auto set_seed = [&](const std::string& type, const std::string& source) {
    set_domain(kDisk + disk_text(type, source, kSeedTarget));
    next.vms["web"].hardware.cloud_init.emplace();
  };
  set_seed("file", "<source file='/san/seed'/>");
  CHECK(errors().empty());
  set_seed("block", "<source dev='/dev/vg/seed'/>");
  CHECK(rejects(notice::feature_host_resource));
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: the key waits for the end of a restore") {
  vm_state("web").disks.restore.emplace();
  CHECK(rejects(notice::feature_restore));
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: another disk file is accepted with a warning") {
  FaultTolerance& pair = vm_state("web").fault_tolerance.emplace();
  pair = {.declared = true, .run = ReplicableRun{.xml = "<domain/>", .disk = "vda"}};
  vm_state("web").definition.running = state().config.vms.at("web").domain.signatures;
  CHECK(check_fault_tolerance(state(), next).empty());
  const Configuration before = state().config;
  set_domain(file_disk("/san/renamed") + nic('1'));
  state().config = before;
  const std::vector<Finding> findings = check_fault_tolerance(state(), next);
  REQUIRE(findings.size() == 1);
  CHECK(findings.front().notice == notice::config_fault_tolerance_other_disk);
  CHECK(errors().empty());
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: only a new VM needs two capable nodes") {
  state().nodes.at(n2).facts.qemu_version = kFaultTolerantQemu - 1;
  CHECK(rejects(notice::config_fault_tolerance_needs_qemu));
  declare_fault_tolerance(vm_state("web"), true);
  CHECK(errors().empty());
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: backups wait for the end of the run") {
  vm_state("web").fault_tolerance.emplace().run.emplace();
  policy().fault_tolerant = false;
  CHECK(errors().empty());
  policy().backup.emplace().repository = "vault";
  CHECK(rejects(notice::config_fault_tolerance_still_runs));
  vm_state("web").fault_tolerance->run.reset();
  CHECK(errors().empty());
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: a forecast follows the secondary") {
  state().config = next;
  FaultTolerance& pair = vm_state("web").fault_tolerance.emplace();
  pair.declared = true;
  pair.run.emplace().xml = "<domain/>";
  pair.secondary = {.host = host("n2"),
                    .primary = host("n1"),
                    .generation = vm_state("web").generation,
                    .phase = SecondaryPhase::synchronized};
  const auto target = [&](const Forecast& result) {
    CAPTURE(result.drain_problems);
    REQUIRE(result.feasible);
    REQUIRE(result.actions.size() == 1);
    return result.actions.front().to;
  };
  CHECK(target(forecast(state(), {n1}, now())) == n2);
  CHECK(target(forecast(state(), {n1, n2}, now())) == n3);
  CHECK(target(forecast(state(), {}, now(), {n1})) == n2);
  CHECK(forecast(state(), {}, now(), {n2}).feasible);
  state().nodes.at(n3).facts.qemu_version = kFaultTolerantQemu;
  CHECK(target(forecast(state(), {}, now(), {n1, n2})) == n3);
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: a VM whose disk blocks a takeover is unprotected") {
  for (const NodeId id : {n1, n2, n3}) {
    const std::string& name = state().nodes.at(id).name;
    state().config.nodes.at(name).fencing = {{"bmc-" + name}};
    assume_devices_work(state(), id);
  }
  vm_state("web").fault_tolerance =
      FaultTolerance{.declared = true,
                     .run = ReplicableRun{.xml = "<domain/>"},
                     .secondary = Secondary{.host = host("n2"),
                                            .primary = host("n1"),
                                            .phase = SecondaryPhase::synchronized,
                                            .measured_at = now()}};
  const auto report = [&] { return report_fault_tolerance(state(), web, {}, now()).value(); };
  REQUIRE(report().state == FaultToleranceState::protected_);
  vm_state("web").definition.missed["disk/vdb"] = {n3, "/san/other"};
  CHECK(report().state == FaultToleranceState::unprotected);
  CHECK(report().reason.value() == notice::disk_missed);
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: its removal needs a confirmation") {
  std::swap(state().config, next);
  const std::vector<Removal> removals = find_removals(state(), next, {});
  REQUIRE(removals.size() == 1);
  CHECK(removals.front().name == "vms.web.fault_tolerant");
}

TEST_CASE_METHOD(PairCluster, "fault tolerance: a VM that runs without it raises the alarm") {
  VmReport report{.state = VmStatus::running};
  report.fault_tolerance = report_fault_tolerance(state(), web, {}, now());
  CHECK_FALSE(fault_tolerance_alarm(report));
  declare_fault_tolerance(vm_state("web"), true);
  report.fault_tolerance = report_fault_tolerance(state(), web, {}, now());
  const Notice alarm = fault_tolerance_alarm(report).value();
  CHECK(alarm == notice::alarm_vm_not_fault_tolerant);
  CHECK(alarm.contains(notice::unprotected_until_restart));
}

}  // namespace fault_tolerance_checks_test
