// The heartbeats of RBD pools and LUNs, and what follows where they are missing (R38).
#include "clusterd/engine/vm/readiness/block_storages.h"

#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/cluster/heartbeats/heartbeats.h"
#include "clusterd/engine/cluster/heartbeats/missing_heartbeats.h"
#include "clusterd/engine/cluster/heartbeats/storage_loss.h"
#include "clusterd/engine/placement/protection/protection.h"
#include "clusterd/engine/placement/protection/tolerance.h"
#include "clusterd/engine/vm/readiness/apply_readiness.h"
#include "clusterd/model/config/block_heartbeats.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/feature_level.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/storage.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace block_storages_test {

using namespace clusterd;

namespace {

Need lun() {
  return {NeedKind::writable_device, "/dev/san/db"};
}

Need image(const std::string& identity, const std::string& user = "libvirt") {
  return {NeedKind::network_disk,
          identity,
          {{need_detail::kWritable, "yes"}, {need_detail::kUser, user}}};
}

struct Bench {
  test::ClusterBuilder cluster;
  ClusterState& state = cluster.state();

  Bench() {
    cluster.node("n1").node("n2").node("n3");
    state.feature_level = kFeatureLevel;
  }

  // n1 and n2 have found the disk, and n3 lacks it.
  VmState& add(const std::string& name, const Need& disk, const std::string& on = "n1") {
    cluster.vm(name, {.on = on}).declaration(name).domain.devices["disk/vda"].needs = {disk};
    VmState& vm = cluster.vm_state(name);
    vm.readiness.needs = Digest(1);
    for (const char* node : {"n1", "n2"}) vm.readiness.ready.insert(cluster.node_id(node));
    vm.readiness.unready.insert_or_assign(cluster.node_id("n3"),
                                          NeedProblems{{key_of(disk), CheckCause::missing}});
    return vm;
  }
  void declare_san(const std::string& heartbeat) {
    state.config.storage["san"] = {.luns = {{"db", lun().name}}, .heartbeat = heartbeat};
  }
  std::map<std::string, std::string> paths(const std::string& node) const {
    return heartbeat_storages(state, cluster.node_id(node));
  }
  std::vector<Finding> review(const ChangeConfiguration& change) const {
    return check_new_heartbeats(state, change, merge(state.config, change.upsert));
  }
};

ChangeConfiguration new_vm(const Need& disk) {
  ChangeConfiguration change;
  VmDeclaration& vm = change.upsert.vms["new"];
  vm.domain.uuid = VmId{test::numbered_uuid(3, 99)};
  vm.domain.devices["disk/vda"].needs = {disk};
  return change;
}

}  // namespace

TEST_CASE("block heartbeats: a pool is named with its namespace and its monitors") {
  CHECK(rbd_storage(image("rbd:vms/db")) == "rbd:vms");
  CHECK(rbd_storage(image("rbd:vms/blue/db at a,b")) == "rbd:vms/blue at a,b");
  CHECK(rbd_storage(image("rbd:vms/db at /etc/ceph/b.conf")) == "rbd:vms at /etc/ceph/b.conf");
  CHECK(rbd_storage(image("iscsi:iqn.2026-01.example:a/1")).empty());
  const std::string many = "rbd:vms/db at " + std::string(300, 'a');
  CHECK(rbd_storage(image(many)).size() <= limits::kName);
  CHECK(rbd_storage(image(many)) != rbd_storage(image(many + "b")));
}

TEST_CASE("block heartbeats: only the nodes that have found a disk take part") {
  Bench bench;
  bench.declare_san("/dev/san/heartbeat");
  bench.add("db", lun());
  bench.add("web", image("rbd:vms/web at a"));
  find_block_storages(bench.state);
  CHECK(bench.paths("n2").at("san") == "/dev/san/heartbeat");
  CHECK(bench.paths("n2").at("rbd:vms at a").starts_with("vms/.clusterd-heartbeat-"));
  CHECK(bench.paths("n3").empty());
  const auto request = heartbeat_configuration(bench.state, bench.cluster.host("n1"));
  CHECK(request.storages.at("rbd:vms at a").rbd == image("rbd:vms/web at a"));
  CHECK(request.storages.at("san").others.size() == 1);
  for (const std::string name : {"db", "web"}) {
    const VmState& vm = bench.cluster.vm_state(name);
    CHECK(uses_storage(bench.state, vm, "san") == (name == "db"));
    CHECK(uses_storage(bench.state, vm, "rbd:vms at a") == (name == "web"));
  }

  bench.declare_san("");
  bench.state.config.cluster.automatic_heartbeats = false;
  prune_block_storages(bench.state);
  CHECK(bench.paths("n2").empty());
}

TEST_CASE("block heartbeats: they begin with the view that raises the feature level") {
  Bench bench;
  bench.add("web", image("rbd:vms/web"));
  for (auto& [id, node] : bench.state.nodes) node.checks.boot = node.boot;
  bench.state.feature_level = 3;
  expire_readiness(bench.state, InstallView{});
  CHECK(bench.state.block_storages.empty());
  bench.state.feature_level = 4;
  expire_readiness(bench.state, InstallView{});
  CHECK(bench.paths("n1").contains("rbd:vms"));
}

TEST_CASE("block heartbeats: credentials that fail are replaced with those of an active VM") {
  Bench bench;
  bench.add("old", image("rbd:vms/old", "revoked"), "");
  bench.add("web", image("rbd:vms/web"));
  find_block_storages(bench.state);
  const std::optional<Need>& used = bench.state.block_storages.at("rbd:vms").rbd;
  StartVm start;
  start.vm = bench.cluster.vm_id("web");
  expire_readiness(bench.state, start);
  CHECK(used == image("rbd:vms/old", "revoked"));
  auto& reported = bench.cluster.node_state("n2").storages;
  reported["rbd:vms"].problem = "Permission denied";
  // These entries are frequent, and must not cause a search of all VMs.
  expire_readiness(bench.state, ReportStorage{});
  expire_readiness(bench.state, ReportReadiness{});
  CHECK(used == image("rbd:vms/old", "revoked"));
  SECTION("when a node reports the failure") {
    ReportStorage report;
    report.storages["rbd:vms"] = reported["rbd:vms"];
    expire_readiness(bench.state, report);
  }
  SECTION("when that VM starts") {
    expire_readiness(bench.state, start);
  }
  CHECK(used == image("rbd:vms/web"));
}

TEST_CASE("block heartbeats: a pool beyond the limit has an alarm until there is room") {
  Bench bench;
  for (std::size_t i = 0; i < kMaxSharedFileSystems; ++i) {
    bench.add("vm" + std::to_string(i), image("rbd:pool" + std::to_string(i) + "/disk"));
  }
  find_block_storages(bench.state);
  CHECK(vms_without_heartbeat(bench.state).empty());
  bench.add("late", image("rbd:late/disk"));
  find_block_storages(bench.state);
  REQUIRE(vms_without_heartbeat(bench.state).size() == 1);
  CHECK(vms_without_heartbeat(bench.state).front() == "late");

  CHECK_FALSE(prune_block_storages(bench.state));
  bench.cluster.declaration("vm0").domain.devices["disk/vda"].needs.clear();
  CHECK(prune_block_storages(bench.state));
  find_block_storages(bench.state);
  CHECK(bench.paths("n1").contains("rbd:late"));
  CHECK(vms_without_heartbeat(bench.state).empty());
}

TEST_CASE("block heartbeats: a new VM without one is rejected with the key to add") {
  Bench bench;
  const auto only_error = [&](const Need& disk) {
    const std::vector<Finding> findings = bench.review(new_vm(disk));
    REQUIRE(findings.size() == 1);
    CHECK(findings[0].path == "vms.new");
    return findings[0].notice;
  };
  CHECK(only_error(lun()) == notice::config_device_needs_heartbeat);
  CHECK(only_error(image("iscsi:iqn/1")) == notice::config_network_disk_needs_heartbeat);
  CHECK(bench.review(new_vm(image("rbd:vms/new"))).empty());
  bench.declare_san("");
  CHECK(only_error(lun()) == notice::config_luns_need_heartbeat);
  bench.declare_san("/dev/san/heartbeat");
  CHECK(bench.review(new_vm(lun())).empty());

  bench.state.config.resources["vg"].agent = "ocf:heartbeat:LVM-activate";
  ChangeConfiguration activated = new_vm(lun());
  activated.upsert.vms["new"].policy.resources = {"vg"};
  CHECK(bench.review(activated).at(0).notice == notice::config_network_disk_needs_heartbeat);
}

TEST_CASE("block heartbeats: what has been in use without one is accepted") {
  Bench bench;
  ChangeConfiguration change = new_vm(lun());
  const VmId id = change.upsert.vms.at("new").domain.uuid;
  REQUIRE_FALSE(bench.review(change).empty());
  SECTION("a restore or a rebuild") {
    change.existed = true;
  }
  SECTION("an adopted domain") {
    bench.cluster.node_state("n2").facts.undeclared[id];
  }
  SECTION("a VM that gets another LUN") {
    bench.add("new", {NeedKind::writable_device, "/dev/san/other"});
    change.upsert.vms["new"].domain.uuid = bench.cluster.vm_id("new");
  }
  SECTION("a cluster that cannot declare the heartbeat yet") {
    bench.state.feature_level = 3;
  }
  CHECK(bench.review(change).empty());
}

TEST_CASE("block heartbeats: only a storage that has none already may lack one") {
  Bench bench;
  ChangeConfiguration change;
  change.upsert.storage["san"].luns = {{"db", lun().name}, {"web", "/dev/san/web"}};
  CHECK(bench.review(change).at(0).path == "storage.san");
  bench.declare_san("/dev/san/heartbeat");
  CHECK(bench.review(change).at(0).notice == notice::config_luns_need_heartbeat);
  bench.declare_san("");
  CHECK(bench.review(change).empty());
}

TEST_CASE("block heartbeats: the device must not be one that has another use") {
  Bench bench;
  const auto has = [&](const auto& code) {
    return std::ranges::any_of(check(bench.state.config), [&](const Finding& finding) {
      return finding.path == "storage.san.heartbeat" && finding.notice == code;
    });
  };
  bench.declare_san(lun().name);
  CHECK(has(notice::config_heartbeat_is_lun));
  bench.declare_san("/dev/beat");
  bench.state.config.cluster.storage_heartbeats = {{"other", "/dev/beat"}};
  CHECK(has(notice::config_heartbeat_path_in_use));
  bench.state.config.cluster.storage_heartbeats = {{"san", "/dev/old"}};
  CHECK(has(notice::config_heartbeat_declared_twice));
  bench.state.config.storage["san"] = {.directory = "/srv", .heartbeat = "/dev/beat"};
  CHECK(has(notice::config_heartbeat_without_luns));
}

TEST_CASE("block heartbeats: a VM without one has an alarm, and counts against the reserve") {
  Bench bench;
  bench.add("db", lun()).readiness = {};
  for (const std::string node : {"n1", "n2", "n3"}) {
    bench.cluster.node_declaration(node).fencing = {{"bmc-" + node}};
    assume_devices_work(bench.state, bench.cluster.node_id(node));
  }
  const ClusterState& state = bench.state;
  const auto reserve = [&] {
    return report_reserve(state, reserve_of(state, state.time), state.time);
  };
  const auto has_alarm = [&] {
    return std::ranges::any_of(report_status(state, LocalView{}, state.time).alarms,
                               [](const Notice& one) { return one == notice::alarm_no_heartbeat; });
  };
  CHECK(has_alarm());
  CHECK_FALSE(reserve().ok);
  CHECK(reserve().limit.cause == LimitCause::no_heartbeat);
  bench.declare_san("/dev/san/heartbeat");
  CHECK_FALSE(has_alarm());
  CHECK(reserve().ok);

  find_block_storages(bench.state);
  bench.cluster.node_state("n2").storages["san"].problem = "it contains other data";
  CHECK(reserve().ok);
  bench.cluster.node_state("n1").storages["san"].problem = "it contains other data";
  CHECK(reserve().limit.cause == LimitCause::no_heartbeat);
}

}  // namespace block_storages_test
