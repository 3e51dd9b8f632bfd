#include "clusterd/runtime/reserve_watch.h"

#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace reserve_watch_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

ClusterBuilder two_nodes() {
  ClusterBuilder cluster;
  cluster.node("n1", {.memory = gib(8)}).node("n2", {.memory = gib(8)});
  cluster.vm("a", {.on = "n1", .memory = gib(4)});
  return cluster;
}

void change(ClusterBuilder& cluster) {
  cluster.state().position.index = cluster.state().position.index.next();
  cluster.state().config.version = cluster.state().config.version.next();
}

}  // namespace

TEST_CASE("reserve watch: the result equals that of reserve_of") {
  ClusterBuilder cluster = two_nodes();
  ReserveWatch watch;
  const auto cached = [&] { return watch.current(cluster.state(), cluster.state().time); };
  const auto direct = [&] { return reserve_of(cluster.state(), cluster.state().time); };
  REQUIRE(cached());
  CHECK(cached()->ok);
  CHECK(*cached() == direct());
  cluster.vm("b", {.on = "n2", .memory = gib(5)});
  change(cluster);
  CHECK_FALSE(cached()->ok);
  CHECK(*cached() == direct());
}

TEST_CASE("reserve watch: the reserve is not recomputed at the same log position") {
  ClusterBuilder cluster = two_nodes();
  ReserveWatch watch;
  CHECK(watch.current(cluster.state(), cluster.state().time)->ok);
  cluster.vm("b", {.on = "n2", .memory = gib(5)});  // a change without a log entry
  CHECK(watch.current(cluster.state(), cluster.state().time)->ok);
}

TEST_CASE("reserve watch: there is no reserve until the cluster is initialized") {
  ReserveWatch watch;
  CHECK_FALSE(watch.current(ClusterState{}, ClusterTime{}));
}

}  // namespace reserve_watch_test
