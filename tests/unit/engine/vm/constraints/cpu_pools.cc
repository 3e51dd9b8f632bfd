#include "clusterd/engine/vm/constraints/cpu_pools.h"

#include "clusterd/engine/admin/status/cluster_status.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace cpu_pools_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

void set_cpu(ClusterBuilder& cluster, const std::string& node, const std::string& vendor,
             const std::string& model, const std::string& features) {
  HostFacts& facts = cluster.node_state(node).facts;
  facts.cpu_vendor = vendor;
  facts.cpu_model = model;
  facts.cpu_features = digest_of(features);
}

std::vector<std::vector<NodeId>> nodes_of(const std::vector<CpuPool>& pools) {
  std::vector<std::vector<NodeId>> nodes;
  for (const CpuPool& pool : pools) nodes.push_back(pool.nodes);
  return nodes;
}

using Nodes = std::vector<std::vector<NodeId>>;

}  // namespace

TEST_CASE("cpu pools: the nodes of a pool have the same vendor, model and features") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").node("n3").node("n4").node("n5");
  set_cpu(cluster, "n1", "AMD", "EPYC-Rome", "a");
  set_cpu(cluster, "n2", "AMD", "EPYC-Milan", "a");
  set_cpu(cluster, "n3", "AMD", "EPYC-Rome", "a");
  set_cpu(cluster, "n4", "AMD", "EPYC-Rome", "b");
  set_cpu(cluster, "n5", "Hygon", "EPYC-Rome", "a");
  CHECK(nodes_of(cpu_pools(cluster.state())) ==
        Nodes{{NodeId(1), NodeId(3)}, {NodeId(2)}, {NodeId(4)}, {NodeId(5)}});
}

TEST_CASE("cpu pools: a node without a complete host-model is in no pool") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2");
  CHECK(cpu_pools(cluster.state()).empty());
  set_cpu(cluster, "n1", "AMD", "EPYC", "a");
  cluster.node_state("n2").facts.cpu_model = "EPYC";
  CHECK(nodes_of(cpu_pools(cluster.state())) == Nodes{{NodeId(1)}});
  set_cpu(cluster, "n2", "AMD", "", "a");
  CHECK(nodes_of(cpu_pools(cluster.state())) == Nodes{{NodeId(1)}});
}

TEST_CASE("cpu pools: the name depends on the CPU and not on the members") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2");
  set_cpu(cluster, "n2", "AMD", "EPYC", "a");
  const std::vector<CpuPool> before = cpu_pools(cluster.state());
  REQUIRE(before.size() == 1);
  CHECK(before.front().name == "EPYC-e6c632");  // XXH3 of "a" is e6c632b61e964e1f
  set_cpu(cluster, "n1", "AMD", "EPYC", "a");
  cluster.lose("n2");
  const std::vector<CpuPool> after = cpu_pools(cluster.state());
  REQUIRE(after.size() == 1);
  CHECK(after.front().name == before.front().name);
  CHECK(after.front().nodes.size() == 2);
}

TEST_CASE("cpu pools: the status shows the pool of each node that has one") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").node("n3");
  set_cpu(cluster, "n1", "AMD", "EPYC", "a");
  set_cpu(cluster, "n3", "AMD", "EPYC", "a");
  cluster.state().config.nodes.erase("n3");  // an undeclared node has a pool too
  const StatusReport status = report_status(cluster.state(), LocalView{}, cluster.state().time);
  CHECK(status.nodes.at(0).cpu_pool == "EPYC-e6c632");
  CHECK(status.nodes.at(0).cpu_model == "EPYC");
  CHECK(status.nodes.at(0).cpu_vendor == "AMD");
  CHECK(status.nodes.at(1).cpu_pool.empty());
  CHECK(status.nodes.at(2).cpu_pool == "EPYC-e6c632");
}

}  // namespace cpu_pools_test
