// Tests node labels: selection, anti-affinity between racks, and the reserve for a rack.
#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/protection/tolerance.h"
#include "clusterd/engine/placement/reserve/admission.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/model/config/check.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/reserve.h"
#include "clusterd/notices/scheduler.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace failure_domains_test {
namespace {

using namespace clusterd;
using namespace clusterd::test;

// Returns nodes n1, n2, ... of 8 GiB, each in the rack that its letter in `letters` names.
ClusterBuilder racks(const std::string& letters) {
  ClusterBuilder cluster;
  for (std::size_t i = 0; i < letters.size(); ++i) {
    const std::string name = "n" + std::to_string(i + 1);
    cluster.node(name, {.memory = gib(8)});
    cluster.state().config.nodes[name].labels["rack"] = letters.substr(i, 1);
  }
  cluster.settings([](ClusterSettings& s) { s.reserve_failure_domains = {"rack"}; });
  cluster.state().config.domain_xml[Digest{}] = "<domain/>";
  return cluster;
}

PlacementRules other_rack_than(std::set<std::string> vms) {
  PlacementRules rules;
  rules.anti_affinity = std::move(vms);
  rules.anti_affinity_by = "rack";
  return rules;
}

std::optional<Notice> exclusion(const ClusterState& state, const std::string& vm, NodeId node) {
  const auto found = check_constraints(state, vm_by_name(state, vm).value(), node, state.time);
  return found ? found->detail : std::nullopt;
}

template <class Type>
bool has_finding(const ClusterBuilder& cluster, const Type& code) {
  return std::ranges::any_of(check(cluster.build().config),
                             [&](const Finding& finding) { return finding.notice == code; });
}

}  // namespace

TEST_CASE("a node must match every label of the selector") {
  ClusterBuilder cluster = racks("abc");
  cluster.state().config.nodes["n2"].labels["disk"] = "ssd";
  cluster.state().config.nodes["n3"].labels["disk"] = "ssd";
  PlacementRules rules;
  rules.node_selector["rack"] = {"a", "b"};
  rules.node_selector["disk"] = {"ssd"};
  const ClusterState state = cluster.vm("web", {.placement = rules}).build();
  CHECK(exclusion(state, "web", NodeId(1)).value() == notice::excluded_node_selector);
  CHECK_FALSE(exclusion(state, "web", NodeId(2)));
  CHECK(exclusion(state, "web", NodeId(3)).value() == notice::excluded_node_selector);
  CHECK_FALSE(has_finding(cluster, notice::config_no_allowed_node));
  cluster.declaration("web").policy.placement->node_selector["disk"] = {"tape"};
  CHECK(has_finding(cluster, notice::config_no_allowed_node));
}

TEST_CASE("anti-affinity by rack binds both VMs, whichever declares it") {
  ClusterBuilder cluster = racks("aab");
  cluster.vm("a", {.on = "n1"}).vm("b");
  const bool first = GENERATE(true, false);
  cluster.declaration(first ? "a" : "b").policy.placement = other_rack_than({first ? "b" : "a"});
  const ClusterState state = cluster.build();
  CHECK(exclusion(state, "b", NodeId(2)) ==
        notice::excluded_anti_affinity_domain("a", "n1", "rack"));
  CHECK_FALSE(exclusion(state, "b", NodeId(3)));
}

TEST_CASE("the configuration check rejects missing labels and too few racks") {
  ClusterBuilder cluster = racks("aabb");
  cluster.vm("a", {.placement = other_rack_than({"b", "c"})}).vm("b").vm("c");
  CHECK_FALSE(has_finding(cluster, notice::config_anti_affinity_too_few_domains));
  cluster.declaration("b").policy.placement = other_rack_than({"c"});
  CHECK(has_finding(cluster, notice::config_anti_affinity_too_few_domains));
  CHECK_FALSE(has_finding(cluster, notice::config_label_missing));
  cluster.settings([](ClusterSettings& s) { s.reserve_failure_domains.clear(); });
  cluster.state().config.nodes["n4"].labels.clear();
  CHECK(has_finding(cluster, notice::config_label_missing));
}

TEST_CASE("a rack that holds half of the votes is not tolerated, although its VMs would fit") {
  const ClusterState state = racks("aabc").vm("web", {.on = "n1"}).build();
  const Reserve capacity = reserve_of(state, state.time);
  CHECK(capacity.ok);
  const ReserveReport report = report_reserve(state, capacity, state.time);
  CHECK_FALSE(report.ok);
  REQUIRE(report.domains.size() == 3);
  CHECK(report.domains[0].nodes == std::vector<std::string>{"n1", "n2"});
  CHECK(report.domains[0].limit.value().cause == LimitCause::too_few_votes);
  CHECK_FALSE(report.domains[1].limit);
}

TEST_CASE("the VMs on a drained node count for its rack") {
  ClusterBuilder cluster = racks("aab");
  cluster.vm("a", {.on = "n1", .memory = gib(6)}).vm("b", {.on = "n2", .memory = gib(6)});
  cluster.declaration("b").policy.migration = MigrationPolicy::never;
  cluster.node_state("n2").maintenance = true;
  const ClusterState state = cluster.build();
  CHECK(reserve_of(state, state.time).failing_domain("rack") != nullptr);
}

TEST_CASE("admission enforces a rack reserve that held, and only warns about a new one") {
  ClusterBuilder cluster = racks("aaabb");
  cluster.vm("a", {.on = "n1", .memory = gib(6)}).vm("b", {.on = "n2", .memory = gib(6)});
  ClusterState before = cluster.build();
  ClusterState after = cluster.vm("c", {.on = "n3", .memory = gib(6)}).build();
  REQUIRE(reserve_of(after, after.time).covers_hosts());
  CHECK(reserve_of(after, after.time).is_less_than(reserve_of(before, before.time)));
  SECTION("it held") {
    after.config.cluster.reserve_host_failures = GENERATE(0U, 1U);
    const AdmissionDenial denial = check_admission(before, after, after.time).value();
    CHECK(denial.rejects);
    CHECK(denial.reason == notice::admission_domain_denied);
  }
  SECTION("it is new") {
    before.config.cluster.reserve_failure_domains.clear();
    const AdmissionDenial denial = check_admission(before, after, after.time).value();
    CHECK_FALSE(denial.rejects);
    CHECK(denial.reason == notice::admission_domain_not_reached);
  }
  SECTION("it was broken, and the reserve for one host is still enforced") {
    cluster.vm("d", {.on = "n4", .memory = gib(6)});
    const ClusterState more = cluster.build();
    CHECK_FALSE(check_admission(after, more, more.time));
    const ClusterState full = cluster.vm("e", {.on = "n5", .memory = gib(6)}).build();
    CHECK(check_admission(more, full, full.time).value().reason == notice::admission_denied);
  }
  SECTION("a change of labels is checked") {
    Configuration moved = before.config;
    moved.nodes["n4"].labels["rack"] = "a";
    CHECK(find_reserve_change(before.config, moved) == "nodes.n4");
  }
}

TEST_CASE("a label names all nodes that have it") {
  const ClusterState state = racks("aab").build();
  CHECK(std::get<FlatSet<NodeId>>(nodes_named(state, {"rack=a"})) ==
        FlatSet<NodeId>{NodeId(1), NodeId(2)});
  CHECK(std::get<Notice>(nodes_named(state, {"rack=z"})) == notice::no_node_with_label("rack=z"));
}

}  // namespace failure_domains_test
