#include "clusterd/engine/vm/constraints/fitness.h"

#include <fstream>
#include <string>
#include <vector>

#include "clusterd/notices/scheduler.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"
#include "tests/support/source_file.h"

namespace fitness_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

// VM "a" is stopped, and n2 is the node that a test gives a problem.
struct Cluster : ClusterBuilder {
  Cluster() { node("n1").node("n2").node("n3").vm("a"); }

  void add_sensor(const std::string& name, ConditionPolicy policy, ConditionPhase phase) {
    state().config.cluster.conditions.subjects[name] = policy;
    node_state(name).conditions[{ConditionKind::sensor, name}].phase = phase;
  }
  void quarantine(const std::string& name) {
    node_state(name).unclean_exits.assign(kUncleanExits, state().time);
  }
  Fitness of(const std::string& name, NodePurpose purpose, Fit tolerated = Fit::fit) {
    return fitness({state(), vm_state("a")}, {state(), node_id(name), state().time}, purpose,
                   Detail::full, tolerated);
  }
};

std::string cell_of(Fit fit) {
  switch (fit) {
    case Fit::fit:
      return " |";
    case Fit::avoid:
      return " A |";
    case Fit::last_resort:
      return " L |";
    case Fit::excluded:
      break;
  }
  return " X |";
}

}  // namespace

TEST_CASE("fitness: a sound node is fit for every purpose") {
  Cluster cluster;
  for (std::size_t purpose = 0; purpose < kPurposes; ++purpose) {
    const Fitness result = cluster.of("n2", static_cast<NodePurpose>(purpose));
    CHECK(result.fit == Fit::fit);
    CHECK(result.rank == 0);
    CHECK_FALSE(result.reason);
  }
}

TEST_CASE("fitness: no new work goes to an evacuated node first, and none is made impossible") {
  using enum NodePurpose;
  Cluster cluster;
  cluster.add_sensor("n2", ConditionPolicy::evacuate, ConditionPhase::active);
  for (const NodePurpose purpose : {start, restore, read, send, receive, NodePurpose::test}) {
    CHECK(cluster.of("n2", purpose).rank > cluster.of("n1", purpose).rank);
    CHECK_FALSE(hard_exclusion(cluster.state(), cluster.vm_state("a"), NodeId(2), purpose));
  }
  for (const NodePurpose purpose : {required_migration, optional_migration, reserve}) {
    CHECK(cluster.of("n2", purpose).fit == Fit::excluded);
  }
}

TEST_CASE("fitness: only an evacuation that has not ended takes the role of a receiving node") {
  Cluster cluster;
  cluster.add_sensor("n1", ConditionPolicy::avoid, ConditionPhase::active);
  cluster.add_sensor("n2", ConditionPolicy::evacuate, ConditionPhase::active);
  cluster.add_sensor("n3", ConditionPolicy::evacuate, ConditionPhase::recovering);
  CHECK(cluster.of("n1", NodePurpose::receive).fit == Fit::avoid);
  CHECK(cluster.of("n2", NodePurpose::receive).fit == Fit::last_resort);
  CHECK(cluster.of("n3", NodePurpose::receive).fit == Fit::avoid);
}

TEST_CASE("fitness: the worst result gives the reason, and a tolerated one is skipped") {
  Cluster cluster;
  cluster.quarantine("n2");
  const Fitness avoided = cluster.of("n2", NodePurpose::start);
  CHECK(avoided.fit == Fit::avoid);
  CHECK(describe(avoided.reason.value()) == notice::excluded_quarantined);
  CHECK_FALSE(cluster.of("n2", NodePurpose::start, Fit::avoid).reason);

  cluster.add_sensor("n2", ConditionPolicy::avoid, ConditionPhase::active);
  const Fitness optional = cluster.of("n2", NodePurpose::optional_migration);
  CHECK(optional.fit == Fit::excluded);
  CHECK(cluster.of("n2", NodePurpose::start).rank > avoided.rank);

  cluster.node_state("n2").maintenance = true;
  CHECK(describe(cluster.of("n2", NodePurpose::start).reason.value()) ==
        notice::excluded_maintenance);
}

TEST_CASE("fitness: the documentation has the same table") {
  std::ifstream page(source_file("docs/design/placement.md"));
  std::string line;
  while (std::getline(page, line) && !line.starts_with("| Problem of the node |")) continue;
  std::getline(page, line);
  for (const FitnessRow& row : fitness_table()) {
    std::string expected = "| " + std::string(row.problem) + " |";
    for (const Fit result : row.results) expected += cell_of(result);
    std::getline(page, line);
    CHECK(line == expected);
  }
  std::getline(page, line);
  CHECK(line.empty());
}

}  // namespace fitness_test
