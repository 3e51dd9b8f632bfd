// Tests the memory margin, and what the reserve, admission control and placement make of it.
#include "clusterd/engine/vm/constraints/margin.h"

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/engine/placement/reserve/admission.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace margin_test {
namespace {

using namespace clusterd;
using namespace clusterd::test;

constexpr MemoryMargin kMargin{gib(1), gib(1) / 4};

// `sizes` has the GiB of n1, n2 and so on.
ClusterBuilder hosts(const std::vector<std::uint64_t>& sizes) {
  ClusterBuilder cluster;
  for (const std::uint64_t size : sizes) {
    const std::string name = "n" + std::to_string(cluster.state().nodes.size() + 1);
    cluster.node(name, {.memory = gib(size)}).node_state(name).facts.margin = kMargin;
  }
  return cluster;
}

// Returns the node of each VM that needs one.
std::map<std::string, std::string> planned(const ClusterState& state) {
  std::map<std::string, std::string> nodes;
  for (const Placement& placement : plan_vms(state, state.time).placements) {
    const auto node = direct_node(placement.result);
    nodes[state.vms.at(placement.vm).name] = node ? state.nodes.at(*node).name : "none";
  }
  return nodes;
}

// Returns "admitted", "warned" or "rejected".
std::string admission_of(const ClusterState& before, const ClusterState& after) {
  const std::optional<AdmissionDenial> denial = check_admission(before, after, after.time);
  if (!denial) return "admitted";
  return denial->rejects ? "rejected" : "warned";
}

}  // namespace

TEST_CASE("margin: the declarations of a node replace or reduce it") {
  ClusterBuilder cluster = hosts({16});
  NodeDeclaration& declared = cluster.node_declaration("n1");
  Configuration& config = cluster.state().config;
  MemoryMargin expected = kMargin;
  SECTION("by default") {}
  SECTION("host_reserved") {
    declared.host_reserved.memory = gib(1) / 2;
    expected.host = 0;
  }
  SECTION("a lower capacity") {
    declared.capacity = Resources{gib(31) / 2, 8};
    expected.host = gib(1) / 2;
  }
  SECTION("half of the memory") {
    declared.capacity = Resources{gib(8), 8};
    expected = {};
  }
  SECTION("overcommit") {
    config.cluster.overcommit.memory = 2000;
    expected = {gib(2), gib(1) / 2};
  }
  SECTION("a factor below 1") {
    config.cluster.overcommit.memory = 900;
    expected.host = 0;
  }
  SECTION("backups") {
    config.repositories["nas"] = {};
    expected.host = gib(3);
  }
  SECTION("a small host") {
    cluster.node_state("n1").facts.total.memory = gib(2);
    expected.host = gib(1) / 2;
  }
  CHECK(margin_of(cluster.state(), cluster.node_state("n1")) == expected);
}

TEST_CASE("margin: the reserve counts the host and each QEMU") {
  const auto holds = [](std::uint64_t vms, std::uint64_t each) {
    ClusterBuilder cluster = hosts({16, 8});
    for (std::uint64_t i = 0; i < vms; ++i) {
      cluster.vm("vm" + std::to_string(i), {.on = "n1", .memory = each});
    }
    return reserve_of(cluster.build(), cluster.state().time).ok;
  };
  CHECK(holds(1, gib(27) / 4));
  CHECK_FALSE(holds(1, (gib(27) / 4) + 1));
  CHECK(holds(5, gib(1)));
  CHECK_FALSE(holds(6, gib(1)));
}

TEST_CASE("margin: it rejects only a new or larger VM") {
  ClusterBuilder cluster = hosts({8, 8});
  cluster.vm("web", {.on = "n1"});
  cluster.vm("old", {.memory = gib(3)}).command("old", DesiredState::stopped);
  const ClusterState before = cluster.build();
  SECTION("a new VM") {
    CHECK(admission_of(before, cluster.vm("new", {.memory = gib(3)}).build()) == "rejected");
  }
  SECTION("a larger VM") {
    cluster.declaration("web").domain.size.memory = gib(7);
    CHECK(admission_of(before, cluster.build()) == "rejected");
  }
  SECTION("the start of an existing VM") {
    const ClusterState full = cluster.command("old", DesiredState::running).build();
    CHECK(admission_of(before, full) == "warned");
    // The reserve is insufficient now, but the physical memory is still protected.
    CHECK(admission_of(full, cluster.vm("new", {.memory = gib(2)}).build()) == "rejected");
  }
}

TEST_CASE("margin: a failover uses it only if the VM has no other room") {
  ClusterBuilder cluster = hosts({16, 4, 16});
  cluster.node_declaration("n2").role = NodeRole::backup;
  cluster.vm("web", {.on = "n1", .memory = gib(4)});
  SECTION("another node has room") {
    CHECK(planned(cluster.record_death("n1").build()).at("web") == "n3");
  }
  SECTION("none has") {
    cluster.vm("big", {.on = "n3", .memory = gib(14)});
    CHECK(planned(cluster.record_death("n1").build()).at("web") == "n2");
  }
}

TEST_CASE("margin: a start prefers room outside it to its preferred node") {
  ClusterBuilder cluster = hosts({8, 16});
  cluster.node_declaration("n2").role = NodeRole::backup;
  cluster.vm("old", {.on = "n1", .memory = gib(4)}).vm("web", {.memory = gib(11) / 4});
  CHECK(planned(cluster.build()).at("web") == "n2");
}

TEST_CASE("margin: a failover finds the packing that the reserve has proven") {
  // The greedy pass puts the largest VM on the largest node, and then needs a margin.
  ClusterBuilder cluster = hosts({64, 10, 8});
  cluster.vm("a", {.on = "n1", .memory = gib(5)});
  cluster.vm("b", {.on = "n1", .memory = gib(4)}).vm("c", {.on = "n1", .memory = gib(4)});
  REQUIRE(reserve_of(cluster.build(), cluster.state().time).ok);
  CHECK(planned(cluster.record_death("n1").build()) ==
        std::map<std::string, std::string>{{"a", "n3"}, {"b", "n2"}, {"c", "n2"}});
}

}  // namespace margin_test
