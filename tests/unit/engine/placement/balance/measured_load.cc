#include "clusterd/engine/placement/balance/measured_load.h"

#include <set>
#include <string>
#include <vector>

#include "clusterd/base/prng.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/balance/rebalance.h"
#include "clusterd/model/api/names.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace measured_load_test {
namespace {

using namespace clusterd;
using namespace clusterd::test;
using Lines = std::vector<std::string>;

// Each node has 32 processors and 64 GiB.
struct LoadedCluster {
  LoadedCluster() {
    cluster.node("n1").node("n2").node("n3");
    for (const std::uint32_t id : {1U, 2U, 3U}) samples[NodeId(id)].expires = {2'000'000};
  }
  void vm(const std::string& name, std::uint32_t node, MeasuredUse use, VmOptions options = {}) {
    options.on = "n" + std::to_string(node);
    cluster.vm(name, options);
    shared(node).vms[cluster.build().config.vms.at(name).domain.uuid] = use;
  }
  ShareLoad& shared(std::uint32_t node) { return samples[NodeId(node)].load; }
  [[nodiscard]] Lines recommended() const {
    const ClusterState state = cluster.build();
    const MeasuredLoad load = measured_load(state, samples, state.time);
    // `clusterctl rebalance` has only the report.
    const MeasuredLoad reported = measured_load(state, report_load(state, load));
    const Rebalance found = rebalance(state, state.time, {}, load);
    CHECK(found == rebalance(state, state.time, {}, reported));
    Lines lines;
    for (const auto& move : report_rebalance(state, found).moves) {
      lines.push_back(move.vm + " " + move.from + ">" + move.to + " " +
                      std::string(name_of(move.reason)));
    }
    return lines;
  }

  ClusterBuilder cluster;
  LoadSamples samples;
};

TEST_CASE_METHOD(LoadedCluster, "load: the neighbor of a VM that saturates its node migrates") {
  vm("hog", 1, {31000, 1024});
  vm("small", 1, {500, 1024});
  vm("other", 2, {8000, 1024});
  CHECK(recommended() == Lines{"small n1>n3 overload"});

  SECTION("but not on the basis of expired samples") {
    samples[NodeId(1)].expires = cluster.build().time;
    CHECK(recommended().empty());
  }
  SECTION("and not to a node without a sample") {
    samples.erase(NodeId(3));
    CHECK(recommended() == Lines{"small n1>n2 overload"});
  }
  SECTION("and not to a node that undeclared domains or pressure keep busy") {
    shared(2).undeclared.cpu = 20000;
    shared(3).pressure.memory = 950'000;
    CHECK(recommended().empty());
  }
}

TEST_CASE_METHOD(LoadedCluster, "load: an uneven load below the limit causes no migration") {
  vm("a", 1, {12000, 1024});
  vm("b", 1, {12000, 1024});
  CHECK(recommended().empty());
  shared(1).pressure.cpu = 100'000;
  CHECK(recommended() == Lines{"a n1>n2 overload"});
}

TEST_CASE_METHOD(LoadedCluster, "load: a VM does not migrate because of its own pressure") {
  vm("hog", 1, {16000, 1024});
  shared(1).pressure.cpu = 900'000;
  CHECK(recommended().empty());
}

TEST_CASE_METHOD(LoadedCluster, "load: resident memory overloads a node") {
  vm("a", 1, {100, 4096});
  shared(1).undeclared.memory = 56 * 1024;
  CHECK(recommended() == Lines{"a n1>n2 overload"});
}

TEST_CASE_METHOD(LoadedCluster, "load: an overload overrides neither rules nor preferences") {
  vm("a", 1, {15000, 1024}, {.placement = {.allow = {"n1"}}});
  vm("b", 1, {15000, 1024}, {.placement = {.prefer = {.nodes = {{"n1"}}}}});
  CHECK(recommended().empty());
}

TEST_CASE_METHOD(LoadedCluster, "load: allocations are not evened out onto a busy node") {
  vm("a", 1, {100, 1024}, {.memory = gib(16)});
  vm("b", 1, {100, 1024}, {.memory = gib(16)});
  shared(2).undeclared.cpu = 24000;
  CHECK(recommended() == Lines{"a n1>n3 load"});
  samples.clear();
  CHECK(recommended() == Lines{"a n1>n2 load"});
}

TEST_CASE("load: under a constant load, balancing ends without repeating a layout") {
  for (std::uint64_t seed = 1; seed <= 40; ++seed) {
    CAPTURE(seed);
    Prng prng(seed);
    LoadedCluster loaded;
    for (int number = 0; number < 8; ++number) {
      const auto node = static_cast<std::uint32_t>(prng.between(1, 2));
      const auto cpu = static_cast<std::uint32_t>(prng.below(prng.chance(300) ? 30000 : 6000));
      const auto size = static_cast<std::uint32_t>(prng.between(1, 8));
      loaded.vm("vm" + std::to_string(number), node, {cpu, size << 10}, {.memory = gib(size)});
    }
    ClusterState state = loaded.cluster.build();
    std::set<std::vector<NodeId>> layouts;
    for (;;) {
      std::vector<NodeId> layout;
      for (const auto& [id, vm] : state.vms) layout.push_back(active_on(vm)->node);
      REQUIRE(layouts.insert(layout).second);
      const MeasuredLoad load = measured_load(state, loaded.samples, state.time);
      const Rebalance found = rebalance(state, state.time, {.max_migrations = 1}, load);
      if (found.migrations.empty()) break;
      const PlannedMigration& move = found.migrations.front().migration;
      auto& holders = state.vms.at(move.vm).holders;
      holders = {{{move.to, state.view.voters.at(move.to).boot}, holders.begin()->second}};
    }
  }
}

}  // namespace
}  // namespace measured_load_test
