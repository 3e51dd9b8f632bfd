// Tests the queries on volumes, and the rules that they impose on the configuration (V13).
#include "clusterd/engine/admin/commands/validate_change.h"
#include "clusterd/engine/vm/constraints/cpu_features.h"
#include "clusterd/engine/vm/volumes/volumes.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/notices/storage_config.h"
#include "clusterd/notices/volumes.h"
#include "tests/support/volume_records.h"

namespace volume_queries_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

using Names = std::vector<std::string>;

// Returns a VM whose disk vda is the volume.
VmDeclaration vm_with(const std::string& volume) {
  VmDeclaration vm;
  vm.hardware.disks["vda"] = {.size = gib(3), .storage = "nfs", .volume = volume};
  vm.domain.devices["disk/vda"].writes = "/srv/" + volume;
  return vm;
}

// The volume "a" is recorded and unused.
struct Recorded : LoggedCluster {
  ChangeConfiguration body = change();

  Recorded() {
    add_storage(*this);
    create_test_volume(*this, "a");
  }

  std::vector<Finding> findings() {
    return check_volumes(state(), body,
                         with_deletions(merge(state().config, body.upsert), body.deletions));
  }
  void expect(const std::string& path, NoticeCode code, Severity severity = Severity::error) {
    const std::vector<Finding> found = findings();
    REQUIRE(found.size() == 1);
    CHECK(found[0].path == path);
    CHECK(found[0].notice == code);
    CHECK(found[0].severity == severity);
  }
  std::string user_of(const std::string& source) {
    const VolumeUsers users(state());
    const std::string* user = users.of(source);
    return user != nullptr ? *user : "";
  }
};

}  // namespace

TEST_CASE_METHOD(Recorded, "volumes: a VM has its declared disks, and those that it runs with") {
  declaration("web").domain.devices["disk/vda"] = {"/srv/top", {"/srv/base"}};
  vm_state("web").definition.disks.insert("/srv/attached");
  for (const char* source : {"/srv/top", "/srv/base", "/srv/attached"}) {
    CHECK(user_of(source) == "web");
  }
  CHECK(user_of("/srv/a").empty());
  vm_state("web").holders.clear();
  CHECK(user_of("/srv/top") == "web");
  CHECK(user_of("/srv/attached").empty());
}

TEST_CASE_METHOD(Recorded, "volumes: only a review may declare a volume that has no record") {
  body.upsert.vms["db"] = vm_with("b");
  CHECK(findings().empty());
  body.confirmed_removals.emplace();
  expect("vms.db.disks.vda", notice::config_volume_unknown);
  CHECK(std::ranges::count(validate_change(state(), body).findings, findings().at(0)) == 1);
  body.upsert.vms["db"] = vm_with("a");
  CHECK(findings().empty());
}

TEST_CASE_METHOD(Recorded, "volumes: no VM may get a volume that is being deleted") {
  open_volume_job(*this, deletion_of("a"));
  body.upsert.vms["db"].domain.devices["disk/vda"] = {"/srv/top", {"/srv/a"}};
  expect("vms.db", notice::config_volume_deleting);
}

TEST_CASE_METHOD(Recorded, "volumes: a drill's volume is neither reused nor moved before its end") {
  state().drill.run = DrillRun{VmId{numbered_uuid(7, 7)}};
  Volume record = state().volumes.records.at({"nfs", "a"});
  record.vm = canary_name(state().drill.run->canary);
  state().volumes.records.insert_or_assign({"nfs", "a"}, record);
  SECTION("another VM") {
    body.upsert.vms["db"].domain.devices["disk/vda"] = {"/srv/a"};
    expect("vms.db", notice::config_volume_of_drill);
  }
  SECTION("another place") {
    body.upsert.storage["nfs"] = {.directory = "/other"};
    CHECK(std::ranges::any_of(findings(), [](const Finding& finding) {
      return finding.notice == notice::config_volume_of_drill &&
             finding.severity == Severity::error;
    }));
  }
}

TEST_CASE_METHOD(Recorded, "volumes: a storage with a job keeps all but its description") {
  open_volume_job(*this, creation_of("b"));
  body.upsert.storage["nfs"] = {.directory = "/srv", .description = "the filer"};
  CHECK(findings().empty());
  body.upsert.storage.clear();
  body.deletions = {{ConfigSection::storage, "nfs"}};
  expect("storage.nfs", notice::config_storage_busy);
}

TEST_CASE_METHOD(Recorded, "volumes: a changed storage is checked against its volumes and nodes") {
  SECTION("it moves") {
    body.upsert.storage["nfs"].directory = "/moved";
    expect("storage.nfs", notice::config_storage_moved, Severity::warning);
  }
  SECTION("it is removed while a VM has a disk in it") {
    declaration("web").hardware = vm_with("a").hardware;
    body.deletions = {{ConfigSection::storage, "nfs"}};
    expect("storage.nfs", notice::config_storage_in_use);
  }
  SECTION("a node has no volume group") {
    node_declaration("n1").mirroring = NodeMirroring{"vg", "192.0.2.1"};
    body.upsert.storage["local"].mirrors = MirrorPool{{"n1", "n2"}};
    expect("storage.local.mirrors.nodes[n2]", notice::config_storage_node);
  }
}

TEST_CASE_METHOD(Recorded, "volumes: a record follows its VM, and outlives that VM") {
  const Configuration without = state().config;
  state().config.vms["mail"] = vm_with("a");
  follow_declared_volumes(state(), without);
  const Volume declared = state().volumes.records.at({"nfs", "a"});
  CHECK(declared.vm == "mail");
  CHECK(declared.size == gib(3));
  CHECK_FALSE(declared.pristine.has_value());

  const Configuration with = state().config;
  state().config = without;
  follow_declared_volumes(state(), with);
  CHECK(state().volumes.records.at({"nfs", "a"}) == declared);
}

TEST_CASE_METHOD(Recorded, "volumes: a deletion never reaches the new place of an unused volume") {
  create_test_volume(*this, "b");
  state().config.vms["mail"] = vm_with("b");
  state().config.storage["san"].luns = {{"moved", "/dev/a"}, {"same", "/dev/b"}};
  state().volumes.records.insert_or_assign({"san", "moved"}, Volume{"/dev/a"});
  state().volumes.records.insert_or_assign({"san", "same"}, Volume{"/dev/b"});
  const Configuration before = state().config;
  state().config.storage["nfs"].directory = "/other";
  state().config.storage["san"].luns["moved"] = "/dev/c";
  follow_declared_volumes(state(), before);
  for (const VolumeName& volume : {VolumeName{"nfs", "a"}, VolumeName{"san", "moved"}}) {
    CHECK(deliver(VolumeCommandEntry{{VolumeAction::remove, volume}, 1}).rejection ==
          notice::volume_unknown);
  }
  CHECK(state().volumes.records.contains({"nfs", "b"}));
  CHECK(state().volumes.records.contains({"san", "same"}));
}

TEST_CASE_METHOD(Recorded, "volumes: the records and checks of a storage are removed with it") {
  must(PoolChecked{"nfs"});
  body.deletions = {{ConfigSection::storage, "nfs"}};
  must(body);
  CHECK(state().volumes.records.empty());
  CHECK(report_storage(state()).pools.empty());
  CHECK(state().volumes.access.at(n2).empty());
  CHECK(deliver(PoolChecked{"nfs"}).rejection.has_value());
}

TEST_CASE_METHOD(Recorded, "volumes: the report has the result of each node, and the users") {
  create_test_volume(*this, "b");
  open_volume_job(*this, deletion_of("b"));
  must(PoolChecked{"nfs", {"", gib(100), gib(40)}}, n1);
  must(PoolChecked{"nfs", {"not mounted"}}, n2);
  vm_state("web").definition.disks.insert("/srv/a");
  const StorageReport report = report_storage(state());
  const PoolReport& pool = report.pools.at(0);
  CHECK(pool.reached_by == Names{"n1"});
  CHECK(pool.problems.at(0).node == "n2");
  CHECK(pool.unchecked == Names{"n3"});
  CHECK(pool.provisioned == gib(2));
  REQUIRE(report.volumes.size() == 2);
  CHECK((report.volumes[0].used_by == "web" && !report.volumes[0].deleting));
  CHECK((report.volumes[1].used_by.empty() && report.volumes[1].deleting));

  must(PoolChecked{"nfs", {"", gib(100), gib(50)}}, n3);
  CHECK(report_storage(state()).pools.at(0).free.value() == gib(40));
}

TEST_CASE_METHOD(Recorded, "volumes: a new VM gets the best CPU model that all hosts provide") {
  for (const char* name : {"n1", "n2", "n3"}) {
    node_state(name).facts.virt_type = "qemu";
    node_state(name).facts.cpu_models = {"EPYC", "Westmere", "qemu64"};
  }
  node_state("n3").facts.cpu_models.erase("EPYC");
  CHECK(report_storage(state()).hosts.virt_type == "qemu");
  CHECK(report_storage(state()).hosts.cpu == "Westmere");
  node_declaration("n3").role = NodeRole::quorum;
  CHECK(report_storage(state()).hosts.cpu == "EPYC");
}

TEST_CASE_METHOD(Recorded, "volumes: a new VM gets CPU features only with KVM") {
  const std::string virt_type = GENERATE("kvm", "qemu");
  state().feature_level = 4;
  HostFacts facts;
  facts.virt_type = virt_type;
  facts.cpu_vendor = "AMD";
  facts.cpu_models = {"EPYC-IBPB", "Haswell-noTSX-IBRS"};
  facts.cpu_feature_names = {"avx2", "virt-ssbd"};
  for (const char* name : {"n1", "n2", "n3"}) store_facts(state(), node_id(name), facts);
  const HostDefaults defaults = report_storage(state()).hosts;
  CHECK(defaults.cpu == "EPYC-IBPB");
  CHECK(defaults.first_cpu == "Haswell-noTSX-IBRS");
  CHECK(defaults.cpu_features.contains("virt-ssbd") == (virt_type == "kvm"));
}

}  // namespace volume_queries_test
