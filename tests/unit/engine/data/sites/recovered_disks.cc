// The disks with which a VM starts after a change of site (V10).
#include "clusterd/engine/data/sites/disk_differences.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/vm/devices/apply_devices.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/devices/known_disks.h"
#include "clusterd/notices/site_operations.h"
#include "tests/support/catch.h"
#include "tests/support/two_sites.h"

namespace recovered_disks_test {

using namespace clusterd;
using namespace clusterd::test;

RunningDevice disk_at(const std::string& source) {
  return {{.source = source, .written = true}, DeviceFacts{source}, "<disk/>"};
}

// Declares a disk that the guest does not have yet.
void declare_disk(PlanSite& site, const std::string& key, const std::string& source) {
  DomainFacts& domain = site.state().config.vms["web"].domain;
  domain.signatures.emplace(key, disk_at(source).signature);
  domain.devices.emplace(key, DeviceFacts{source});
  update_known_disks(site.state(), site.vm_state("web"));
}

std::set<std::string> next_disks(PlanSite& site) {
  return exclusive_disks(effective_domain(site.state(), site.vm_state("web"))->devices);
}

// Returns the disks that a point of the next start would miss.
std::vector<DiskId> missing_at_next_start(PlanSite& site) {
  const VmState& vm = site.vm_state("web");
  const auto present =
      identify_disks(vm.disks.known, effective_domain(site.state(), vm)->signatures);
  std::vector<DiskId> ids;
  for (const KnownDisk& disk : missing_disks(vm.disks.known, present)) ids.push_back(disk.id);
  return ids;
}

void activate_with(PlanSite& site, RecoveredVm recovered) {
  site.lose_contact();
  site.must(site.order(SiteOpKind::failover));
  site.claim_receiving_node();
  ReportSiteTask report = site.task(ReplicationTaskKind::activate);
  report.recovered = std::move(recovered);
  site.must(report, n1);
}

TEST_CASE_METHOD(TwoSites, "recovered disks: every later start has the disks of the point") {
  declare_disk(south, "disk/vdc", "/san/new");
  activate_with(south, {{{"disk/vdb", disk_at("/san/old")}}, {{"/san/old", DiskId(7)}}});
  CHECK(next_disks(south) == std::set<std::string>{"/san/old"});
  const KnownDisk* known = find_disk(south.vm_state("web").disks.known, DiskId(7));
  CHECK((known != nullptr && known->source == "/san/old"));
}

TEST_CASE_METHOD(TwoSites, "recovered disks: the recovery site declares the domain of the point") {
  const DomainFacts before = south.state().config.vms.at("web").domain;
  RecoveredVm recovered{.domain = before, .xml = "<domain>of the point</domain>"};
  recovered.domain->xml = recovered.xml.digest();
  const bool is_forged = GENERATE(false, true);
  if (is_forged) recovered.domain->uuid = VmId{numbered_uuid(9, 9)};
  activate_with(south, recovered);
  CHECK(south.disks() == DiskRole::live);
  CHECK(south.state().config.vms.at("web").domain.xml ==
        (is_forged ? before.xml : recovered.xml.digest()));
}

TEST_CASE_METHOD(TwoSites, "recovered disks: the home site never returns to a file it has left") {
  declare_disk(north, "disk/vdb", "/san/old");
  const DiskId id = find_disk(north.vm_state("web").disks.known, "/san/old")->id;
  north.must(north.order(SiteOpKind::switchover));
  hand_over(north);
  exchange();
  activate_with(north, {{{"disk/vdb", disk_at("/san/beside")}}, {{"/san/beside", id}}});
  CHECK(next_disks(north) == std::set<std::string>{"/san/beside"});
  CHECK(find_outdated(north.state(), north.web, "/san/old") != nullptr);
  CHECK(missing_at_next_start(north).empty());
}

TEST_CASE_METHOD(TwoSites, "recovered disks: a declared disk that the point lacked stays missing") {
  declare_disk(north, "disk/vdb", "/san/data");
  const DiskId id = find_disk(north.vm_state("web").disks.known, "/san/data")->id;
  north.must(north.order(SiteOpKind::switchover));
  hand_over(north);
  exchange();
  activate_with(north, {});
  CHECK(missing_at_next_start(north) == std::vector{id});
  north.state().config.vms["web"].domain.signatures.erase("disk/vdb");
  update_known_disks(north.state(), north.vm_state("web"));
  CHECK(missing_at_next_start(north).empty());
}

TEST_CASE_METHOD(TwoSites, "recovered disks: the recovery site misses what the point has missed") {
  declare_disk(south, "disk/vda", "/san/declared");
  activate_with(south, {.disks = {{"disk/vda", disk_at("/san/replica")}},
                        .ids = {{"/san/replica", DiskId(7)}},
                        .missing = {{DiskId(8), "vdb", 0, PointDiskState::missing}}});
  CHECK(missing_at_next_start(south) == std::vector{DiskId(8)});
  south.vm_state("web").definition.effective->signatures.emplace("disk/vdb",
                                                                 disk_at("/san/new").signature);
  update_known_disks(south.state(), south.vm_state("web"));
  CHECK(missing_at_next_start(south).empty());
}

TEST_CASE_METHOD(TwoSites, "recovered disks: a replaced disk stays missing after a failover") {
  activate_with(south, {.disks = {{"disk/vdb", disk_at("/san/other")}},
                        .ids = {{"/san/other", DiskId(7)}},
                        .missing = {{DiskId(8), "vdb", 0, PointDiskState::missing}}});
  CHECK(missing_at_next_start(south) == std::vector{DiskId(8)});
}

TEST_CASE_METHOD(TwoSites, "recovered disks: a switchover names a pending change") {
  const SiteCommand switchover = north.request(SiteOpKind::switchover);
  CHECK_FALSE(disk_difference(north.state(), switchover, {}));
  declare_disk(north, "disk/hdb", "/san/new");
  CHECK(disk_difference(north.state(), switchover, {}) == notice::plan_disks_pending);
}

TEST_CASE_METHOD(TwoSites, "recovered disks: the way home names a read-only disk that stays") {
  activate_with(south, {});
  RunningDevice added{{.source = "/san/tables"}};
  const bool is_medium = GENERATE(false, true);
  if (is_medium) added.signature.hotplug = Hotplug::medium;
  south.vm_state("web").definition.changes["disk/vdc"] = added;
  CHECK(pending_disks(south.state(), south.plan()).contains(south.web) == !is_medium);
}

TEST_CASE_METHOD(TwoSites, "recovered disks: a read-only disk of an earlier stay does not return") {
  south.vm_state("web").definition.changes["disk/vdc"] =
      RunningDevice{{.source = "/san/tables"}, {}, "<disk/>"};
  const DomainFacts declared = south.state().config.vms.at("web").domain;
  update_effective_domain(south.vm_state("web"), declared);
  VmReplication latest{.sources = {"/san/replica"}};
  RecoveredVm recovered;
  const bool is_from_home = GENERATE(false, true);
  if (is_from_home) {
    latest.size = declared.size;
    recovered.domain = declared;
  }
  CHECK(disks_omitted_by(south.state(), south.vm_state("web"), latest).contains("disk/vdc") ==
        is_from_home);
  activate_with(south, recovered);
  CHECK(south.vm_state("web").definition.changes.contains("disk/vdc") == !is_from_home);
}

TEST_CASE_METHOD(TwoSites, "recovered disks: a move names a replica on a larger device") {
  std::map<VmId, VmReplication> observed;
  observed[south.web].disks.push_back({DiskId(7), "vda", 512});
  const auto names = [&](auto& site, SiteOpKind kind) {
    return size_difference(site.state(), site.request(kind), observed).has_value();
  };
  CHECK_FALSE(names(south, SiteOpKind::failover));
  observed[south.web].enlarged.insert(DiskId(7));
  CHECK(names(north, SiteOpKind::switchover));
  CHECK(names(south, SiteOpKind::failover));
  CHECK(names(south, SiteOpKind::failback));
  CHECK_FALSE(names(south, SiteOpKind::reprotect));
}

TEST_CASE_METHOD(TwoSites, "recovered disks: a storage's point may predate a change of disks") {
  south.state().config.recovery_plans.at("shop").storage_adapter = "rbd-mirror";
  const auto differs = [&](ClusterTime point) {
    return disk_difference(south.state(), south.request(SiteOpKind::failover),
                           {{south.web, {.newest = point}}})
        .has_value();
  };
  const Duration day = std::chrono::hours(24);
  CHECK_FALSE(differs(south.now()));
  const DomainFacts before = north.state().config.vms.at("web").domain;
  declare_disk(north, "disk/hdb", "/san/new");
  exchange();
  CHECK(differs(south.now() + day));
  north.state().config.vms["web"].domain = before;
  exchange();
  CHECK(differs(ClusterTime{1}));
  CHECK_FALSE(differs(south.now() + day));
}

}  // namespace recovered_disks_test
