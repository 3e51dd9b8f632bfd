// Negative controls: each checker for two sites detects the violation that it exists for.
#include <string>

#include "tests/sim/site_pair.h"
#include "tests/support/catch.h"

namespace site_rules_test {

using namespace clusterd;
using namespace clusterd::sim;

namespace {

SimOptions home_options() {
  SimOptions options{.nodes = 2, .vms = 1};
  make_home_site(options);
  return options;
}

// Two sites whose hosts have power, but no daemons.
struct Bench {
  SimCluster cluster{home_options()};
  SimSitePair sites{cluster, {.nodes = 2}};
  SimSite& home = sites.home();
  SimSite& recovery = sites.recovery();
  const VmId vm = vm_id(1);

  Bench() {
    for (SimSite* site : sites.both()) site->cluster().node(1).power_on();
    boot(home);
  }
  void boot(SimSite& site) const {
    SimWorld& world = site.cluster().env().world;
    world.domain_active(world.host(NodeId(1)), vm, {});
  }
  void stop(SimSite& site) const {
    SimWorld& world = site.cluster().env().world;
    world.domain_gone(world.host(NodeId(1)), vm);
  }
  void copy_disks() { recovery.disk(vm).content = home.disk(vm).content; }
  [[nodiscard]] std::string rule() const {
    return cluster.violated() ? cluster.checkers().violation()->rule : "";
  }
};

}  // namespace

TEST_CASE("site checkers: D1 catches a VM that is active or starting at the other site") {
  Bench bench;
  if (GENERATE(false, true)) {
    bench.stop(bench.home);
    SimHost& host = bench.cluster.env().world.host(NodeId(1));
    host.starting[bench.vm] = host.grants[bench.vm] = OpId{Epoch(1), LogIndex(1)};
  }
  bench.copy_disks();
  bench.boot(bench.recovery);
  CHECK(bench.rule() == "D1");
}

TEST_CASE("site checkers: D9 catches a copy that lacks the writes of the shutdown") {
  Bench bench;
  const bool final_delta = GENERATE(false, true);
  bench.copy_disks();
  bench.stop(bench.home);
  if (final_delta) bench.copy_disks();
  bench.boot(bench.recovery);
  CHECK(bench.rule() == (final_delta ? "" : "D9"));
}

TEST_CASE("site checkers: V9 catches a failover that mixes moments without an operator's choice") {
  Bench bench;
  const bool newest = GENERATE(false, true);
  bench.recovery.command(NodeId(1),
                         {.plan = "shop", .kind = SiteOpKind::failover, .newest = newest});
  for (const std::uint32_t number : {1U, 2U}) {
    bench.recovery.check_same_moment("shop", vm_id(number), std::nullopt,
                                     {.taken = SimTime(number)});
  }
  CHECK(bench.rule() == (newest ? "" : "V9"));
}

TEST_CASE("site checkers: D6 catches a second user of replica disks") {
  Bench bench;
  bench.stop(bench.home);
  bench.copy_disks();
  bench.recovery.claim_replica(NodeId(1), bench.vm);
  REQUIRE(bench.rule().empty());
  SECTION("another node") {
    bench.recovery.claim_replica(NodeId(2), bench.vm);
  }
  SECTION("a guest, before the activation") {
    bench.recovery.disk(bench.vm).writer.reset();
    bench.boot(bench.recovery);
  }
  CHECK(bench.rule() == "D6");
}

TEST_CASE("site checkers: D6 and D8 catch a replica that replaces live disks") {
  Bench bench;
  const bool runs = GENERATE(false, true);
  if (!runs) bench.stop(bench.home);
  bench.home.claim_replica(NodeId(1), bench.vm);
  CHECK(bench.rule() == (runs ? "D6" : "D8"));
}

TEST_CASE("site checkers: D2 catches a delta from replica disks") {
  Bench bench;
  SimRecoveryPoint point{};
  point.content = bench.home.disk(bench.vm).content;
  bench.recovery.add_point(bench.vm, point);
  bench.recovery.check_replica_delta(NodeId(1), bench.vm, point.content);
  CHECK(bench.rule().empty());
  bench.recovery.check_replica_delta(NodeId(1), bench.vm, point.content + 1);
  CHECK(bench.rule() == "D2");
}

TEST_CASE("site checkers: V11 catches a replica that overwrites another disk") {
  Bench bench;
  SimBackupWorld& images = bench.cluster.env().world.backups;
  images.fill("/san/data");
  const SimDiskData same = images.image("/san/data").data;
  bench.home.write_replica(bench.vm, "/san/data", same, true);
  CHECK(bench.rule().empty());
  bench.home.write_replica(bench.vm, "/san/data", images.image("/san/other").data, true);
  CHECK(bench.rule() == "V11");
}

}  // namespace site_rules_test
