#include "clusterd/engine/admin/commands/removals.h"

#include "clusterd/domain/domain.h"
#include "clusterd/notices/removals.h"
#include "tests/support/domain_text.h"
#include "tests/support/logged_cluster.h"

namespace removals_test {

using namespace clusterd;
using namespace clusterd::test;
using Names = std::set<std::string>;

Names names_of(const std::vector<Removal>& removals) {
  Names names;
  for (const Removal& removal : removals) names.insert(removal.name);
  return names;
}

DomainFacts with_disks(const std::map<std::string, std::string>& sources) {
  std::string devices;
  for (const auto& [target, source] : sources) {
    devices += disk_text("file", "<source file='" + source + "'/>", target);
  }
  return domain::read(domain_text('a', devices)).facts;
}

struct Change {
  Configuration before;
  Configuration after;

  Change() {
    VmDeclaration& vm = before.vms["a"];
    vm.domain = with_disks({{"vda", "/system"}, {"vdb", "/data"}, {"vdc", "/scratch"}});
    vm.policy.backup = BackupPolicy{.repository = "vault", .exclude_disks = {"vdc"}};
    vm.policy.health.emplace().probes = {Probe{.name = "http"}};
    before.nodes["n1"].fencing = {{"bmc"}, {"left", "right"}};
    before.cluster.on_quorum_loss = OnQuorumLoss::self_fence;
    before.cluster.storage_heartbeats = {{"san", "/san/beats"}};
    before.recovery_plans["shop"].vms = {"a"};
    before.mirrors["m"].nodes = {"n1", "n2"};
    after = before;
  }
  [[nodiscard]] Names removed() const { return names_of(find_removals(before, after)); }
};

TEST_CASE_METHOD(Change, "removals: a disk is removed, replaced or moved, but not added") {
  DomainFacts& domain = after.vms["a"].domain;
  domain = with_disks({{"vda", "/system"}, {"vdb", "/data"}, {"vdc", "/scratch"}, {"vdd", "/new"}});
  CHECK(removed().empty());
  std::map<std::string, std::string> disks{{"vda", "/system"}, {"vdc", "/scratch"}};
  if (GENERATE(false, true)) disks["vdb"] = "/other";
  if (GENERATE(false, true)) disks["vdd"] = "/data";
  after.vms["a"].domain = with_disks(disks);
  CHECK(removed() == Names{"vms.a.disk/vdb"});
}

TEST_CASE_METHOD(Change, "removals: an exclusion must not reach another disk unnoticed") {
  VmDeclaration& vm = after.vms["a"];
  SECTION("of an existing disk") {
    vm.policy.backup->exclude_disks.insert("vdb");
    CHECK(removed() == Names{"vms.a.backup.disk/vdb"});
  }
  SECTION("of a target that is reused") {
    vm.domain = with_disks({{"vda", "/system"}, {"vdb", "/data"}, {"vdc", "/other"}});
    CHECK(removed() == Names{"vms.a.disk/vdc", "vms.a.backup.disk/vdc"});
  }
  SECTION("of a disk that is added with it") {
    vm.domain =
        with_disks({{"vda", "/system"}, {"vdb", "/data"}, {"vdc", "/scratch"}, {"vdd", "/t"}});
    vm.policy.backup->exclude_disks.insert("vdd");
    CHECK(removed().empty());
  }
}

TEST_CASE_METHOD(Change, "removals: fencing, protection and the reserve each have a name") {
  after.vms["a"].policy = {.state = DesiredState::unmanaged};
  after.nodes["n1"].fencing = {{"bmc"}, {"left"}};
  after.cluster = {.reserve_host_failures = 0};
  after.recovery_plans["shop"].vms.clear();
  after.mirrors["m"].nodes = {"n1", "n3"};
  CHECK(removed() == Names{"vms.a.state", "vms.a.backup", "vms.a.health.probes.http",
                           "nodes.n1.fencing", "cluster.on_quorum_loss",
                           "cluster.storage_heartbeats.san", "cluster.reserve.host_failures",
                           "recovery_plans.shop.vms.a", "mirrors.m.nodes.n2"});
}

TEST_CASE_METHOD(Change, "removals: so do retention, guards, schedules and fence targets") {
  before.sites["north"] = {.journal_dir = "/journal", .min_point_age = std::chrono::hours(1)};
  after.sites["north"] = {};
  before.fence_devices["bmc"].options = {{"ip", "192.0.2.2"}};
  after.fence_devices["bmc"].options = {{"ip", "192.0.2.1"}};
  after.vms["a"].policy.backup->keep.last = 1;
  after.mirrors["m"].verify_every = Duration(0);
  CHECK(removed() == Names{"sites.north.journal_dir", "sites.north.min_point_age",
                           "fence_devices.bmc.options", "vms.a.backup.keep",
                           "mirrors.m.verify_every"});
}

TEST_CASE_METHOD(Change, "removals: so do a password, responses to conditions and a location") {
  before.fence_devices["bmc"].secrets = {{"password", "/etc/clusterd/bmc"}};
  after.fence_devices["bmc"] = {};
  before.cluster.conditions.probe_bridges = {"br0"};
  before.cluster.conditions.on_stuck_start = OnStuckStart::fence;
  after.cluster.conditions.on_storage_loss = OnStorageLoss::evacuate;
  before.repositories["vault"].location = "/mnt/new";
  after.repositories["vault"].location = "/mnt/old";
  CHECK(removed() == Names{"fence_devices.bmc.options", "cluster.conditions.probe_bridges.br0",
                           "cluster.conditions.on_stuck_start",
                           "cluster.conditions.on_storage_loss", "repositories.vault.location"});
}

TEST_CASE_METHOD(Change, "removals: so do a resource, and the move of backups or replicas") {
  before.vms["a"].policy.resources = std::vector<std::string>{"volume", "mount"};
  after.vms["a"].policy.resources = std::vector<std::string>{"mount"};
  before.resources["mount"].parameters = {{"device", "/dev/new"}};
  after.resources["mount"].parameters = {{"device", "/dev/old"}};
  before.vms["a"].policy.backup->copy_to = "far";
  after.vms["a"].policy.backup->copy_to = "near";
  after.vms["a"].policy.backup->repository = "attic";
  after.recovery_plans["shop"].site = "west";
  CHECK(removed() == Names{"vms.a.resources.volume", "resources.mount.parameters",
                           "vms.a.backup.copy_to", "vms.a.backup.repository",
                           "recovery_plans.shop.vms.a"});
}

TEST_CASE_METHOD(Change, "removals: the VMs of a profile share one confirmation") {
  before.profiles["gold"] = std::exchange(before.vms["a"].policy, {});
  before.vms["a"].profile = "gold";
  after = before;
  after.profiles["gold"].backup.reset();
  CHECK(removed() == Names{"profiles.gold.backup"});
}

TEST_CASE("removals: the first configuration may lower the defaults") {
  Configuration first;
  first.cluster = {.reserve_host_failures = 0,
                   .admission = Admission::warn,
                   .on_quorum_loss = OnQuorumLoss::freeze};
  CHECK(find_removals(Configuration(), first).empty());
}

TEST_CASE_METHOD(LoggedCluster, "removals: the log requires the name, and knows who added it") {
  const NodeDeclaration fenced = state().config.nodes.at("n3");
  const auto declaring = [&](const NodeDeclaration& node, const Names& confirmed) {
    ChangeConfiguration body = change();
    body.upsert.nodes["n3"] = node;
    body.by = "alice";
    body.confirmed_removals = confirmed;
    return body;
  };
  NodeDeclaration bare = fenced;
  bare.fencing.clear();
  const auto rejection = deliver(declaring(bare, {"nodes.n2.fencing"})).rejection;
  REQUIRE(rejection);
  CHECK(rejection->contains(notice::removal_unconfirmed));
  must(declaring(bare, {"nodes.n3.fencing"}));
  must(declaring(fenced, {}));
  const ClusterTime added = now();
  wait(std::chrono::seconds(30));
  Configuration next = state().config;
  next.nodes["n3"] = bare;
  const std::vector<Removal> removals = find_removals(state(), next);
  REQUIRE(removals.size() == 1);
  CHECK(removals[0].added_by == "alice on n2");
  CHECK(removals[0].added_at == added);
}

}  // namespace removals_test
