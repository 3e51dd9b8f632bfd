#include "clusterd/engine/vm/devices/apply_devices.h"

#include "clusterd/engine/admin/commands/apply_admin.h"
#include "clusterd/engine/admin/commands/removals.h"
#include "clusterd/engine/data/backup/job_rules.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/vm/devices/definition_status.h"
#include "clusterd/engine/vm/devices/device_tracker.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/devices/known_disks.h"
#include "clusterd/engine/vm/devices/offline_growth.h"
#include "clusterd/engine/vm/lifecycle/observation.h"
#include "clusterd/engine/vm/readiness/conclusion.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/engine/vm/reconfigure/apply_reconfigure.h"
#include "clusterd/engine/vm/reconfigure/change_rules.h"
#include "clusterd/engine/vm/reconfigure/reconfigure_executor.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/definition.h"
#include "clusterd/notices/plans.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/reconfigure.h"
#include "clusterd/notices/vm.h"
#include "tests/support/component_bench.h"

namespace apply_devices_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

RunningDevice disk(const std::string& source) {
  return {{.source = source, .written = true, .hotplug = Hotplug::full},
          DeviceFacts{source},
          "<disk/>"};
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

RunningDevice memory_of(std::uint64_t bytes) {
  return {
      {.source = std::to_string(bytes), .memory = bytes, .minimum = gib(1), .maximum = gib(9000)}};
}

// web has 1 GiB, and room for more.
struct LiveBench : DeviceBench {
  const std::map<std::string, std::string> base{{"disk/vda", "/san/base"}};
  const std::map<std::string, std::string> with_data{{"disk/vda", "/san/base"},
                                                     {"disk/vdb", "/san/data"}};

  LiveBench() {
    cluster.state().config.cluster.reserve_host_failures = 0;
    cluster.must(sized(base));
    begin_run(cluster.state(), web, web_state());
  }
  ChangeConfiguration sized(const std::map<std::string, std::string>& disks,
                            std::uint64_t memory = gib(1)) {
    ChangeConfiguration change = declaring(disks, "web", std::to_string(memory));
    DomainFacts& domain = change.upsert.vms["web"].domain;
    domain.size.memory = memory;
    domain.signatures[kMemoryKey] = memory_of(memory).signature;
    return change;
  }
  void end_task(std::map<std::string, ChangeFailure> failures = {}) {
    cluster.must(ReconfigurationEnded{web_state().live.task.value().id, web, std::move(failures)},
                 n1);
  }
  // Returns whether nothing is due, and every pending change has this reason.
  template <class Reason>
  bool waits_for(const Reason& reason) {
    const auto pending = report_pending_changes(state(), web);
    return plan_reconfigurations(state()).empty() && !pending.empty() &&
           std::ranges::all_of(pending,
                               [&](const auto& one) { return one.reason->contains(reason); });
  }
};

// web is growing to 2 GiB, and its guest agent has not replied yet.
struct GrowthBench : LiveBench {
  const std::string online = std::string(kOnlineKey) + kMemoryKey;

  GrowthBench() {
    cluster.state().feature_level = kGuestGrowthLevel;
    set_agent(false);
    cluster.must(sized(base, gib(2)));
    cluster.must(ReconfigureVm{web});
    report({{kMemoryKey, memory_of(gib(2))}});
  }
  void set_agent(bool replies) {
    observe_vm(cluster.state(), web, web_state(), self_boot(), {DomainState::running, replies});
  }
  void end_offline(const std::string& key) {
    cluster.must(ReconfigurationEnded{web_state().live.task.value().id, web, {}, false, {key}}, n1);
  }
  // Returns the memory above which the next task brings it online.
  std::uint64_t begin_online() {
    cluster.must(ReconfigureVm{web});
    return web_state().live.task.value().changes.at(online).from.value().memory;
  }
  bool is_settled() {
    return web_state().live == LiveChanges{} && report_pending_changes(state(), web).empty();
  }
};

// web also has the declared disk vdb.
struct IdBench : DeviceBench {
  const DiskId system = disk_at("/san/base").id;
  DiskId data;

  IdBench() {
    cluster.must(with_disks({{"disk/vdb", "/san/data"}}));
    begin_run(cluster.state(), web, web_state());
    data = disk_at("/san/data").id;
  }
  ChangeConfiguration with_disks(std::map<std::string, std::string> disks) {
    disks.emplace("disk/vda", "/san/base");
    return declaring(disks);
  }
  KnownDisk disk_at(const std::string& source) {
    const KnownDisk* found = find_disk(web_state().disks.known, source);
    REQUIRE(found != nullptr);
    return *found;
  }
  std::vector<DiskId> missing() {
    const KnownDisks& known = web_state().disks.known;
    std::vector<DiskId> ids;
    for (const auto& one :
         missing_disks(known, identify_disks(known, web_state().definition.running))) {
      ids.push_back(one.id);
    }
    return ids;
  }
  void exclude(const std::string& target) {
    cluster.declaration("web").policy.backup.emplace().exclude_disks = {target};
    update_known_disks(state(), web_state());
  }
};

RunningDevice overlay_of(const std::string& base) {
  RunningDevice overlay = disk(base + ".top");
  overlay.signature.details["backing1"] = base;
  return overlay;
}

}  // namespace

TEST_CASE_METHOD(DeviceBench, "devices: a switch does not override a declared replacement (R31)") {
  cluster.state().feature_level = 4;
  const bool removed = GENERATE(false, true);
  cluster.must(declaring({{removed ? "disk/vdb" : "disk/vda", "/san/new"}}));
  const Signatures declared = effective().signatures;
  RunningDevice overlay = disk("/san/overlay");
  overlay.signature.details["backing"] = "/san/base";
  for (const RunningDevice& found : {overlay, disk("/san/base"), disk("/san/copy")}) {
    report({{"disk/vda", found}});
    CHECK(web_state().definition.running.at("disk/vda") == found.signature);
    CHECK(effective().signatures == declared);
    CHECK_FALSE(blocker());
  }
  CHECK(find_outdated(state(), web, "/san/base") != nullptr);
}

TEST_CASE_METHOD(DeviceBench, "devices: a switch is recorded if it may continue a declared disk") {
  cluster.state().feature_level = 4;
  RunningDevice found = disk("/san/overlay");
  ReportDevices body{web, web_state().generation, {}};
  SECTION("the disk is declared under another target") {
    cluster.must(declaring({{"disk/vdb", "/san/base"}}));
  }
  SECTION("the guest has been on the declared disk meanwhile") {
    cluster.must(declaring({{"disk/vda", "/san/new"}}));
    found.signature.details["backing"] = "/san/new";
  }
  SECTION("no block job explains the new disk") {
    cluster.must(declaring({{"disk/vda", "/san/new"}}));
    body.unexplained = {"disk/vda"};
  }
  body.changes["disk/vda"] = found;
  cluster.must(body, n1);
  CHECK(effective().signatures.at("disk/vda").source == "/san/overlay");
}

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

TEST_CASE_METHOD(DeviceBench, "devices: an attached LUKS disk warns only below feature level 4") {
  cluster.state().feature_level = GENERATE(3U, 4U);
  const bool decrypts = state().feature_level < 4;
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
  CHECK(warnings(notice::backup_scratch_decrypted("web", "vdb")) ==
        (decrypts && backed_up ? 1 : 0));
  CHECK(warnings(notice::config_journal_decrypted("web", "vdb")) ==
        (decrypts && replicated ? 1 : 0));
  CHECK(warnings(notice::backup_scratch_decrypted("web", "vdc")) == 0);
}

TEST_CASE_METHOD(DeviceBench, "devices: a declared change is pending, and is not drift") {
  cluster.must(declaring({{"disk/vda", "/san/new"}}));
  find(DomainState::running, {{{"disk/vda", disk("/san/base")}}});
  CHECK(none<ReportDevices>());
  const DefinitionReport status = report_definition(state(), web);
  CHECK(status.drift.empty());
  CHECK(report_pending_changes(state(), web).at(0).declared == "/san/new");
}

TEST_CASE_METHOD(DeviceBench, "devices: an unrelated change of the XML keeps an attached disk") {
  report({{"disk/vdb", disk("/san/data")}});
  cluster.must(declaring({{"disk/vda", "/san/base"}}, "web", "more memory"));
  CHECK(effective().devices.at("disk/vdb").writes == "/san/data");
  cluster.must(declaring({{"disk/vda", "/san/base"}, {"disk/sda", "/san/data"}}));
  CHECK_FALSE(effective().devices.contains("disk/vdb"));
}

TEST_CASE_METHOD(IdBench, "devices: an unrelated change of the XML keeps a moved disk") {
  if (GENERATE(false, true)) {
    report({{"disk/vda", disk("/san/data")}, {"disk/vdb", disk("/san/base")}});
  } else {
    report({{"disk/vdb", std::nullopt}, {"disk/vdc", disk("/san/data")}});
  }
  cluster.must(declaring({{"disk/vda", "/san/base"}, {"disk/vdb", "/san/data"}}, "web", "edited"));
  CHECK((effective().signatures == web_state().definition.running));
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
  change.force_vms = {"web"};
  change.deletions = {{ConfigSection::vms, "web"}};
  CHECK(check_outdated_disks(state(), change, Purpose::apply).size() == 1);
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

TEST_CASE_METHOD(LiveBench, "live changes: memory counts until a shrink is observed") {
  cluster.must(sized(base, gib(4)));
  cluster.must(ReconfigureVm{web});
  cluster.must(sized(base));
  CHECK(web_state().size.memory == gib(4));
  report({{kMemoryKey, memory_of(gib(4))}});
  end_task();
  CHECK(web_state().definition.changes.empty());
  cluster.must(ReconfigureVm{web});
  end_task({{kMemoryKey, {ChangeError::not_released}}});
  CHECK(waits_for(notice::live_not_released));
  CHECK(web_state().size.memory == gib(4));
  report({{kMemoryKey, memory_of(gib(1))}});
  CHECK(web_state().size.memory == gib(1));
  CHECK(web_state().live == LiveChanges{});
}

TEST_CASE_METHOD(LiveBench, "live changes: a VM grows only within its node and its limits") {
  cluster.must(sized(base, gib(8000)));
  CHECK(waits_for(notice::live_node_full));
  cluster.must(sized(base, gib(9001)));
  CHECK(waits_for(notice::live_out_of_range));
  cluster.must(sized(base, gib(1) + (1 << 20)));
  CHECK(waits_for(notice::live_memory_step));
  cluster.must(sized(base, gib(2)));
  CHECK(plan_reconfigurations(state()).size() == 1);
}

TEST_CASE_METHOD(LiveBench, "live changes: a large guest grows only in its memory blocks") {
  cluster.state().feature_level = kGuestGrowthLevel;
  cluster.must(sized(base, gib(6)));
  DeviceSignature& running = web_state().definition.running[kMemoryKey];
  const auto is_rejected = [&](std::uint64_t boot, std::uint64_t now, std::uint64_t wanted) {
    running = memory_of(now).signature;
    running.minimum = boot;
    cluster.declaration("web").domain.signatures[kMemoryKey] = memory_of(wanted).signature;
    return report_pending_changes(state(), web).at(0).reason->contains(notice::live_memory_step);
  };
  CHECK(is_rejected(gib(64), gib(64), gib(65)));
  CHECK(is_rejected(gib(62), gib(62), gib(63)));
  CHECK(is_rejected(gib(64), gib(65), gib(67)));
  CHECK_FALSE(is_rejected(gib(64), gib(64), gib(66)));
  CHECK_FALSE(is_rejected(gib(64), gib(65), gib(64)));
  CHECK_FALSE(is_rejected(gib(61), gib(64), gib(65)));
  cluster.state().feature_level = kGuestGrowthLevel - 1;
  CHECK_FALSE(is_rejected(gib(64), gib(64), gib(65)));
}

TEST_CASE_METHOD(GrowthBench, "growth: it is pending until the guest agent has brought it online") {
  SECTION("the agent has not replied") {
    end_offline(kMemoryKey);
  }
  SECTION("the daemon has died") {
    web_state().live.task.reset();
  }
  CHECK(waits_for(notice::live_waits_for_agent));
  set_agent(true);
  CHECK(begin_online() == gib(1));
  CHECK(web_state().size.memory == gib(2));
  end_task();
  CHECK(web_state().live.offline.empty());
  CHECK(report_pending_changes(state(), web).empty());
}

TEST_CASE_METHOD(GrowthBench, "growth: a second one does not hide the first") {
  end_offline(kMemoryKey);
  set_agent(true);
  cluster.must(sized(base, gib(3)));
  cluster.must(ReconfigureVm{web});
  report({{kMemoryKey, memory_of(gib(3))}});
  end_task();
  CHECK(begin_online() == gib(1));
}

TEST_CASE_METHOD(GrowthBench, "growth: a guest without an agent has it pending only for its boot") {
  end_offline(kMemoryKey);
  const ClusterTime later = state().time + std::chrono::hours(1);
  CHECK(report_pending_changes(state(), web, later).empty());
  web_state().guest.proven.agent = true;
  CHECK(report_pending_changes(state(), web, later).size() == 1);
}

TEST_CASE_METHOD(GrowthBench, "growth: a silent agent is tried a few times, and when it returns") {
  end_offline(kMemoryKey);
  set_agent(true);
  for (std::uint32_t tries = 0; tries < kOnlineTries; ++tries) {
    begin_online();
    end_offline(online);
  }
  CHECK(waits_for(notice::live_not_online));
  set_agent(false);
  set_agent(true);
  begin_online();
  end_task({{online, {ChangeError::failed}}});
  CHECK(waits_for(notice::live_not_online));
}

TEST_CASE_METHOD(GrowthBench, "growth: added memory is brought online again after a reboot") {
  set_agent(true);
  end_task();
  CHECK(is_settled());
  cluster.must(GuestRebooted{web, ""}, n1);
  CHECK(begin_online() == gib(1));
  end_task();
  CHECK(is_settled());
  cluster.state().feature_level = kGuestGrowthLevel - 1;
  cluster.must(GuestRebooted{web, ""}, n1);
  CHECK(is_settled());
}

TEST_CASE_METHOD(LiveBench, "live changes: a writable disk is neither replaced nor moved") {
  cluster.must(sized({{"disk/vda", "/san/new"}}));
  CHECK(waits_for(notice::live_disk_replaced));
  cluster.must(sized({{"disk/vdb", "/san/base"}}));
  CHECK(waits_for(notice::live_disk_replaced));
}

TEST_CASE_METHOD(LiveBench, "live changes: a disk that may get attached is no other VM's") {
  cluster.must(sized(with_data));
  cluster.must(ReconfigureVm{web});
  CHECK(read_blocker(state(), web));
  cluster.must(sized(base));
  const ChangeError error = GENERATE(ChangeError::failed, ChangeError::unknown);
  end_task({{"disk/vdb", {error}}});
  const auto other = cluster.deliver(declaring({{"disk/vda", "/san/data"}}, "other"), n1);
  CHECK(other.rejection.has_value() == (error == ChangeError::unknown));
}

TEST_CASE_METHOD(LiveBench, "live changes: a disk is attached only if the node may open it") {
  const Need file{NeedKind::writable_file, "/san/data"};
  ChangeConfiguration change = sized(with_data);
  change.upsert.vms["web"].domain.devices["disk/vdb"].needs = {file};
  change.upsert.vms["web"].domain.devices["disk/vda"].needs = {{file.kind, "/san/base"}};
  cluster.must(change);
  CHECK(waits_for(notice::need_not_checked));
  web_state().readiness.unready.insert_or_assign(n1, {{key_of(file), CheckCause::missing}});
  CHECK(waits_for(notice::need_missing));
  web_state().readiness.unready.insert_or_assign(
      n1, {{key_of({file.kind, "/san/base"}), CheckCause::different_storage}});
  CHECK(waits_for(notice::change_is_delayed));
  web_state().readiness.unready.clear();
  web_state().readiness.ready.insert(n1);
  CHECK(plan_reconfigurations(state()).size() == 1);
  cluster.must(declaring({{"disk/vda", "/san/link"}}, "other"));
  web_state().readiness.aliases.insert_or_assign(
      n1, {{.need = key_of(file), .other = cluster.vm_id("other"), .written = true}});
  CHECK(waits_for(notice::disk_has_alias));
}

TEST_CASE_METHOD(LiveBench, "live changes: a removal waits for its successor, and stays visible") {
  ChangeConfiguration change = sized({{"disk/sdb", "/san/data"}});
  change.upsert.vms["web"].domain.signatures["disk/sdb"].hotplug = Hotplug::none;
  cluster.must(change);
  CHECK(plan_reconfigurations(state()).empty());
  cluster.must(sized({}));
  cluster.must(ReconfigureVm{web});
  end_task({{"disk/vda", {ChangeError::not_released}}});
  cluster.must(sized(base));
  CHECK(waits_for(notice::change_removal_outstanding));
}

TEST_CASE_METHOD(LiveBench, "live changes: a task begins once it is durable, if it is still due") {
  ReconfigureExecutor executor{domains};
  const auto dispatches = [&](bool captured) {
    next_step();
    executor.reconcile(*this, [&](const VmId&) { return captured; });
    return !none<DispatchReconfiguration>();
  };
  cluster.must(sized(with_data));
  cluster.must(ReconfigureVm{web});
  CHECK_FALSE(dispatches(true));
  all_durable = false;
  CHECK_FALSE(dispatches(false));
  all_durable = true;
  const bool withdrawn = GENERATE(false, true);
  if (withdrawn) cluster.must(sized(base));
  CHECK(dispatches(false) == !withdrawn);
  CHECK_FALSE(dispatches(false));
}

TEST_CASE_METHOD(LiveBench, "live changes: a disk size needs a disk, and is ensured in each run") {
  ChangeConfiguration change = sized(base);
  change.upsert.vms["web"].disk_sizes = {{"vdx", gib(5)}};
  CHECK(cluster.deliver(change, n1).rejection.value().contains(notice::config_disk_size_target));
  change.upsert.vms["web"].disk_sizes = {{"vda", gib(5)}};
  cluster.must(change);
  cluster.must(ReconfigureVm{web});
  end_task();
  CHECK(plan_reconfigurations(state()).empty());
  begin_run(cluster.state(), web, web_state());
  CHECK(plan_reconfigurations(state()).size() == 1);
}

TEST_CASE_METHOD(LiveBench, "live changes: a disk size passes to an overlay, but no other disk") {
  ChangeConfiguration change = sized(with_data);
  change.upsert.vms["web"].disk_sizes = {{"vda", gib(5)}};
  cluster.must(change);
  begin_run(cluster.state(), web, web_state());
  const bool swapped = GENERATE(false, true);
  if (swapped) {
    report({{"disk/vda", disk("/san/data")}, {"disk/vdb", disk("/san/base")}});
  } else {
    report({{"disk/vda", overlay_of("/san/base")}});
  }
  CHECK(report_pending_changes(state(), web).empty() == swapped);
}

TEST_CASE_METHOD(LiveBench, "live changes: a disk size is ensured again after a revert") {
  const auto find_process = [&](const std::string& id) {
    RunningDevice memory = memory_of(gib(1));
    memory.signature.details["domain_id"] = id;
    find(DomainState::running, {{{"disk/vda", disk("/san/base")}, {kMemoryKey, memory}}});
    if (none<ReportDevices>()) return false;
    cluster.must(only<ReportDevices>(), n1);
    proposal_delivered(only<ReportDevices>());
    return true;
  };
  CHECK_FALSE(find_process("1"));
  ChangeConfiguration change = sized(base);
  change.upsert.vms["web"].disk_sizes = {{"vda", gib(5)}};
  cluster.must(change);
  CHECK(find_process("1"));
  cluster.must(ReconfigureVm{web});
  end_task();
  CHECK_FALSE(find_process("1"));
  CHECK(plan_reconfigurations(state()).empty());
  SECTION("The node sees QEMU load the snapshot") {
    for (const DomainState seen : {DomainState::paused_incoming, DomainState::running}) {
      observe_domain_state(cluster.state(), web, web_state(), self_boot(), seen);
    }
  }
  SECTION("The node only finds another process") {
    CHECK(find_process("2"));
  }
  CHECK(plan_reconfigurations(state()).size() == 1);
  CHECK(web_state().definition.changes.empty());
}

TEST_CASE_METHOD(LiveBench, "live changes: the fixed memory of a snapshot counts, and is pending") {
  RunningDevice memory = memory_of(gib(4));
  memory.signature.minimum = gib(4);
  memory.signature.maximum = 0;
  report({{kMemoryKey, memory}});
  CHECK(web_state().size.memory == gib(4));
  CHECK(report_pending_changes(state(), web).size() == 1);
  CHECK(plan_reconfigurations(state()).empty());
}

TEST_CASE_METHOD(IdBench, "disk ids: disks keep them when they swap targets or return") {
  CHECK(system != data);
  cluster.must(declaring({{"disk/vda", "/san/data"}, {"disk/vdb", "/san/base"}}));
  CHECK(disk_at("/san/data").target == "vdb");
  begin_run(cluster.state(), web, web_state());
  CHECK(disk_at("/san/data") == KnownDisk{data, "/san/data", "vda", true, true});
  stop_web();
  cluster.must(with_disks({{"disk/vdb", "/san/new"}}));
  CHECK(disk_at("/san/new").id != data);
  cluster.must(with_disks({{"disk/vdc", "/san/data"}}));
  CHECK(disk_at("/san/data").id == data);
  CHECK(disk_at("/san/base").id == system);
}

TEST_CASE_METHOD(IdBench, "disk ids: a switch passes the id on, but a reused target does not") {
  const bool detached = GENERATE(false, true);
  if (detached) report({{"disk/vdb", std::nullopt}});
  const DiskId predicted =
      identify_disks(web_state().disks.known, {{"disk/vdb", disk("/san/copy").signature}})
          .at("vdb")
          .id;
  report({{"disk/vdb", disk("/san/copy")}});
  CHECK(disk_at("/san/copy").id == predicted);
  CHECK((predicted == data) == !detached);
  CHECK(missing().empty() == !detached);
}

TEST_CASE_METHOD(IdBench, "disk ids: only a block job or a backing chain proves a switch") {
  const bool has_job = GENERATE(false, true);
  const bool is_overlay = GENERATE(false, true);
  const RunningDevice found = is_overlay ? overlay_of("/san/data") : disk("/san/other");
  ObservedDevices observed{{{"disk/vda", disk("/san/base")}, {"disk/vdb", found}}};
  if (has_job) observed.block_jobs = {"disk/vdb"};
  find(DomainState::running, observed);
  cluster.must(only<ReportDevices>(), n1);
  CHECK((disk_at(found.signature.source).id == data) == (has_job || is_overlay));
  CHECK(missing().empty() == (has_job || is_overlay));
  cluster.must(with_disks({{"disk/vdb", found.signature.source}}));
  CHECK(missing().empty());
}

TEST_CASE_METHOD(IdBench, "disk ids: apply warns that a copied image is another disk") {
  Configuration next = state().config;
  next.vms["web"].domain.signatures["disk/vdb"].source = "/nfs/data";
  CHECK(check_replaced_disks(state(), next).empty());
  cluster.declaration("web").policy.backup.emplace().repository = "vault";
  const auto findings = check_replaced_disks(state(), next);
  REQUIRE(findings.size() == 1);
  CHECK(findings[0].notice == notice::config_disk_replaced("vdb", "/nfs/data", "/san/data"));
  report({{"disk/vdb", disk("/nfs/data")}});
  CHECK(check_replaced_disks(state(), next).empty());
}

TEST_CASE_METHOD(IdBench, "disk ids: the base into which an overlay was merged is the same disk") {
  report({{"disk/vdb", overlay_of("/san/data")}});
  ChangeConfiguration change = with_disks({{"disk/vdb", "/san/data"}});
  change.force_vms = {"web"};
  cluster.must(change);
  CHECK(disk_at("/san/data").id != data);
  begin_run(cluster.state(), web, web_state());
  CHECK(disk_at("/san/data").id == data);
}

TEST_CASE_METHOD(IdBench, "disk ids: a moved or returning disk must be the same file") {
  const auto declare_file = [&](const std::string& path, Digest file) {
    const Need need{NeedKind::writable_file, path};
    ChangeConfiguration change = with_disks({{"disk/vdb", path}});
    change.upsert.vms["web"].domain.devices["disk/vdb"].needs = {need};
    cluster.must(change);
    const std::map<Digest, ResourceResult> results{{key_of(need), {.file = file}}};
    CHECK(changed_files(state(), web_state(), n2, results).empty());
    ReportReadiness checked;
    checked.vms[web].version = web_state().readiness.version;
    checked.vms[web].files = changed_files(state(), web_state(), n1, results);
    cluster.must(checked, n1);
    CHECK(changed_files(state(), web_state(), n1, results).empty());
  };
  const bool renamed = GENERATE(false, true);
  const std::string path = GENERATE("/san/moved", "/san/data");
  const bool is_pending = path == "/san/data" && GENERATE(false, true);
  if (!is_pending) stop_web();
  web_state().last_host = self_boot();
  declare_file("/san/data", Digest(1));
  if (path == "/san/data") cluster.must(with_disks({}));
  if (is_pending) stop_web();
  declare_file(path, Digest(renamed ? 1 : 2));
  CHECK((disk_at(path).id == data) == renamed);
  const DiskId id = disk_at(path).id;
  declare_file(path, Digest(3));
  CHECK(disk_at(path).id == id);
}

TEST_CASE_METHOD(IdBench, "disk ids: adopted ids stay distinct, and few old disks are kept") {
  adopt_disk_ids(web_state(), {{"/san/base", data}});
  CHECK(disk_at("/san/base").id == data);
  CHECK(disk_at("/san/data").id != data);
  stop_web();
  for (std::size_t i = 0; i < 2 * kRememberedDisks; ++i) {
    cluster.must(with_disks({{"disk/vdb", "/san/" + std::to_string(i)}}));
  }
  CHECK(web_state().disks.known.disks.size() == 2 + kRememberedDisks);
  CHECK(parse_disk_id(to_string(data)) == data);
  CHECK_FALSE(parse_disk_id(to_string(DiskId())));
}

TEST_CASE_METHOD(IdBench, "disk ids: declaring a disk under an excluded target asks first") {
  exclude("vdc");
  cluster.declaration("web").policy.backup->repository = "vault";
  report({{"disk/vdc", disk("/san/new")}});
  REQUIRE_FALSE(disk_at("/san/new").excluded);
  Configuration next = state().config;
  next.vms["web"].domain.signatures["disk/vdc"] = disk("/san/new").signature;
  const std::vector<Removal> removals = find_removals(state(), next);
  CHECK(std::ranges::count(removals, "vms.web.backup.disk/vdc", &Removal::name) == 1);
}

TEST_CASE_METHOD(IdBench, "disk ids: an exclusion passes to an overlay, but not to other data") {
  exclude("vdb");
  report({{"disk/vdb", overlay_of("/san/data")}});
  CHECK(disk_at("/san/data.top").excluded);
  if (GENERATE(false, true)) report({{"disk/vdb", std::nullopt}});
  report({{"disk/vdb", disk("/san/other")}});
  CHECK_FALSE(disk_at("/san/other").excluded);
}

TEST_CASE_METHOD(IdBench, "disk ids: an exclusion names the declared disk during a pending swap") {
  cluster.must(declaring({{"disk/vda", "/san/data"}, {"disk/vdb", "/san/base"}}));
  exclude("vda");
  CHECK(disk_at("/san/data").excluded);
  CHECK_FALSE(disk_at("/san/base").excluded);
}

TEST_CASE_METHOD(IdBench, "disk ids: apply warns of settings that a moved disk does not take") {
  exclude("vdb");
  cluster.declaration("web").disk_sizes = {{"vda", gib(5)}};
  Configuration next = state().config;
  CHECK(check_retargeted_disks(state().config, next).empty());
  Signatures& devices = next.vms["web"].domain.signatures;
  devices["disk/vda"].source = "/san/data";
  devices["disk/vdb"].source = "/san/base";
  const auto findings = check_retargeted_disks(state().config, next);
  REQUIRE(findings.size() == 2);
  CHECK(findings[0].notice == notice::config_exclusion_left_behind("/san/data", "vdb", "vda"));
  CHECK(findings[1].notice == notice::config_size_of_other_disk("/san/data", "vdb", "vda"));
}

TEST_CASE_METHOD(IdBench, "ejection: the next start and every point need the disk (R31)") {
  const bool switched = GENERATE(false, true);
  if (switched) report({{"disk/vdb", overlay_of("/san/data")}});
  report({{"disk/vdb", std::nullopt}});
  CHECK(effective().signatures.at("disk/vdb").source == (switched ? "/san/data.top" : "/san/data"));
  CHECK(missing() == std::vector{data});
  CHECK(plan_reconfigurations(state()).empty());
  cluster.must(with_disks({}));
  CHECK(missing().empty());
  CHECK(web_state().live.ejected.empty());
  cluster.must(with_disks({{"disk/vdb", "/san/new"}}));
  CHECK(missing().empty());
  CHECK(plan_reconfigurations(state()).size() == 1);
}

TEST_CASE_METHOD(IdBench, "devices: an attached disk that is declared elsewhere is started once") {
  cluster.must(with_disks({{"disk/hdb", "/san/data"}}));
  report({{"disk/vdb", std::nullopt}, {"disk/vdc", disk("/san/data")}});
  CHECK(effective().signatures.contains("disk/hdb"));
  CHECK_FALSE(effective().signatures.contains("disk/vdc"));
}

TEST_CASE_METHOD(IdBench, "ejection: a repeated report is no removal") {
  report({{"disk/vdb", std::nullopt}});
  report({{"disk/vdb", std::nullopt}, {"disk/vdc", disk("/san/extra")}});
  CHECK(effective().signatures.contains("disk/vdb"));
  CHECK(effective().signatures.contains("disk/vdc"));
  CHECK(missing() == std::vector{data});
}

TEST_CASE_METHOD(IdBench, "ejection: a disk that virsh has moved is started once, and is kept") {
  report({{"disk/vdb", std::nullopt}});
  report({{"disk/vdc", disk("/san/data")}});
  CHECK(missing().empty());
  report({{"disk/vdc", std::nullopt}});
  CHECK(missing() == std::vector{data});
  CHECK_FALSE(effective().signatures.contains("disk/vdb"));
  CHECK(effective().signatures.contains("disk/vdc"));
  report({{"disk/vdb", disk("/san/data")}});
  CHECK(web_state().definition.changes.empty());
  CHECK(web_state().live.ejected.empty());
}

TEST_CASE_METHOD(IdBench, "ejection: an undeclared disk returns only if it was recovered") {
  report({{"disk/vdc", disk("/san/extra")}});
  const bool recovered = GENERATE(false, true);
  if (recovered) adopt_disk_ids(web_state(), {{"/san/extra", DiskId(7)}});
  report({{"disk/vdc", std::nullopt}});
  CHECK(effective().signatures.contains("disk/vdc") == recovered);
}

TEST_CASE_METHOD(IdBench, "ejection: a disk that another VM has attached blocks only the start") {
  cluster.must(declaring({{"disk/vda", "/san/db"}}, "db"));
  const VmId db = cluster.vm_id("db");
  cluster.vm_state("db").holders[cluster.host("n2")].state = DomainState::running;
  report({{"disk/vdb", std::nullopt}});
  cluster.must(
      ReportDevices{db, cluster.vm_state("db").generation, {{"disk/vdb", disk("/san/data")}}}, n2);
  CHECK(blocker() == notice::disk_written_by_other_vm);
  cluster.must(declaring({{"disk/vda", "/san/db"}}, "db", "an unrelated change"));
  cluster.must(with_disks({}));
  CHECK_FALSE(blocker());
  CHECK_FALSE(blocker("db"));
}

TEST_CASE_METHOD(DeviceBench, "ejection: vCPUs and numbered devices start as declared") {
  ChangeConfiguration change = declaring({{"disk/vda", "/san/base"}}, "web", "more");
  DomainFacts& domain = change.upsert.vms["web"].domain;
  domain.size.vcpus = 2;
  domain.signatures[kVcpuKey] = {.source = "2", .vcpus = 2};
  domain.signatures["shmem/0"] = {"first"};
  domain.signatures["shmem/1"] = {"second"};
  cluster.must(change);
  begin_run(cluster.state(), web, web_state());
  report({{kVcpuKey, RunningDevice{{.source = "1", .vcpus = 1}, {}, "<vcpu/>"}},
          {"shmem/0", RunningDevice{{"second"}, {}, "<shmem/>"}},
          {"shmem/1", std::nullopt}});
  CHECK(web_state().definition.changes.empty());
  CHECK(web_state().live.ejected == std::set<std::string>{"shmem/1", kVcpuKey});
}

}  // namespace apply_devices_test
