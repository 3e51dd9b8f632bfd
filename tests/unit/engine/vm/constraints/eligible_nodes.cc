#include "clusterd/engine/vm/constraints/eligible_nodes.h"

#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/whatif/review.h"
#include "clusterd/notices/scheduler.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace eligible_nodes_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

std::optional<Notice> warning_for(const ClusterBuilder& cluster, const std::string& vm) {
  const ClusterState state = cluster.build();
  return too_few_nodes(state, Relations(state.config), cluster.vm_id(vm));
}

Notice on(const std::vector<std::string>& nodes, const Notice& reason) {
  return notice::node_exclusion_reason(nodes, reason);
}

Notice only(const std::string& node, const std::vector<Notice>& reasons) {
  return notice::single_eligible_node(node, reasons);
}

ClusterBuilder three() {
  return ClusterBuilder().node("n1").node("n2").node("n3").vm("a");
}

}  // namespace

TEST_CASE("eligible nodes: rules count, but free capacity and node state do not") {
  ClusterBuilder cluster = three();
  cluster.declaration("a").domain.size.memory = gib(1000);
  cluster.declaration("a").policy.requires_ = {"san"};
  cluster.node_declaration("n2").provides = {"san"};
  cluster.node_declaration("n3").provides = {"san"};
  cluster.lose("n2");
  const ClusterState state = cluster.build();
  const EligibleNodes nodes = eligible_nodes(state, Relations(state.config), cluster.vm_id("a"));
  CHECK(nodes.eligible == std::vector<std::string>{"n2", "n3"});
  REQUIRE(nodes.excluded.size() == 1);
  CHECK(nodes.excluded.front().node == "n1");
  CHECK(nodes.excluded.front().reason == notice::excluded_requires(std::vector{"san"}));
  CHECK_FALSE(warning_for(cluster, "a"));
}

TEST_CASE("eligible nodes: the warning names the only node and why the others are excluded") {
  ClusterBuilder cluster = three().node("n4");
  cluster.declaration("a").domain.virt_type = "kvm";
  cluster.declaration("a").domain.machine = "pc-q35-9.0";
  for (const char* name : {"n1", "n3"}) {
    cluster.node_state(name).facts.virt_type = "kvm";
    cluster.node_state(name).facts.machines = {"pc-q35-7.2"};
  }
  CHECK_FALSE(warning_for(cluster, "a"));
  cluster.node_declaration("n4").exclusive = true;
  std::vector reasons{on({"n1", "n3"}, notice::excluded_machine_type("pc-q35-9.0", "pc-q35-7.2")),
                      on({"n4"}, notice::excluded_exclusive())};
  CHECK(warning_for(cluster, "a") == only("n2", reasons));
  cluster.declaration("a").policy.placement->avoid = {"n2"};
  reasons.insert(reasons.begin() + 1, on({"n2"}, notice::excluded_avoid()));
  CHECK(warning_for(cluster, "a") == notice::no_eligible_node(reasons));
}

TEST_CASE("eligible nodes: a declared node that has never joined is eligible") {
  ClusterBuilder cluster = three();
  cluster.declaration("a").policy.placement->avoid = {"n2", "n3"};
  CHECK(warning_for(cluster, "a"));
  cluster.state().config.nodes["n9"];
  CHECK_FALSE(warning_for(cluster, "a"));
}

TEST_CASE("eligible nodes: a node must be eligible for the whole affinity group") {
  ClusterBuilder cluster = three().vm("b");
  cluster.declaration("a").policy.placement->affinity = {"b"};
  cluster.declaration("a").policy.placement->avoid = {"n1"};
  CHECK_FALSE(warning_for(cluster, "a"));
  cluster.declaration("b").policy.placement->avoid = {"n2"};
  const Notice avoid = notice::excluded_avoid();
  CHECK(warning_for(cluster, "a") ==
        only("n3", {on({"n1"}, avoid), on({"n2"}, notice::excluded_group_member("b", avoid))}));
  CHECK(warning_for(cluster, "b") ==
        only("n3", {on({"n1"}, notice::excluded_group_member("a", avoid)), on({"n2"}, avoid)}));
}

TEST_CASE("eligible nodes: unmanaged VMs and single-node clusters get no warning") {
  ClusterBuilder cluster = three();
  cluster.declaration("a").policy.placement->allow = {"n1"};
  CHECK(warning_for(cluster, "a"));
  cluster.command("a", DesiredState::unmanaged);
  CHECK_FALSE(warning_for(cluster, "a"));
  const ClusterBuilder alone = ClusterBuilder().node("n1").vm("a");
  CHECK_FALSE(warning_for(alone, "a"));
}

TEST_CASE("eligible nodes: explain includes the warning") {
  ClusterBuilder cluster = three();
  cluster.run("a", "n1");
  cluster.declaration("a").policy.placement->avoid = {"n2", "n3"};
  const auto report =
      explain_vm(cluster.state(), LocalView{.active = true}, "a", cluster.state().time);
  REQUIRE(report);
  CHECK(report->reasons == std::vector{only("n1", {on({"n2", "n3"}, notice::excluded_avoid())})});
}

TEST_CASE("eligible nodes: a review also warns about VMs that the change does not name") {
  ClusterBuilder cluster = three().vm("b");
  // A VM with one eligible node would break the reserve, which is not under test.
  cluster.settings([](ClusterSettings& s) { s.reserve_host_failures = 0; });
  for (const char* name : {"a", "b"}) {
    cluster.state().config.domain_xml[cluster.declaration(name).domain.xml] = "<domain/>";
    cluster.declaration(name).policy.placement->avoid = {"n3"};
  }
  ChangeConfiguration change;
  NodeDeclaration exclusive = cluster.node_declaration("n2");
  exclusive.exclusive = true;
  change.upsert.nodes["n2"] = exclusive;
  change.upsert.vms["a"] = cluster.declaration("a");
  change.upsert.vms["a"].policy.placement->allow = {"n1", "n2"};
  const ConfigurationReview report = review(cluster.build(), change, cluster.state().time);
  std::map<std::string, Notice> warnings;
  for (const Finding& finding : report.validated.findings) {
    CHECK(finding.severity == Severity::warning);
    if (finding.notice == notice::single_eligible_node) warnings[finding.path] = finding.notice;
    CHECK(finding.notice != notice::no_eligible_node);
  }
  CHECK(warnings.size() == 1);
  CHECK(warnings.at("vms.b") == only("n1", {on({"n2"}, notice::excluded_exclusive()),
                                            on({"n3"}, notice::excluded_avoid())}));
}

TEST_CASE("eligible nodes: undeclared nodes and deleted VMs are ignored") {
  ClusterBuilder cluster = three();
  cluster.state().config.nodes.erase("n1");
  cluster.declaration("a").policy.placement->avoid = {"n2"};
  CHECK(warning_for(cluster, "a") == only("n3", {on({"n2"}, notice::excluded_avoid())}));
  SECTION("the deleted VM may still run") {
    cluster.vm_state("a").tombstone = true;
  }
  SECTION("the deleted VM is gone") {
    cluster.state().vms.clear();
  }
  const ClusterState state = cluster.build();
  CHECK(eligible_nodes(state, Relations(state.config), cluster.vm_id("a")).eligible.empty());
  CHECK_FALSE(warning_for(cluster, "a"));
}

}  // namespace eligible_nodes_test
