// The guards in `apply` that keep an exclusive resource on one node (R35), and per-VM timeouts.

#include "clusterd/engine/placement/scheduler/placement.h"
#include "clusterd/engine/vm/resources/holders.h"
#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/notices/resources.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace resource_holders_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

// The VM db is stopped, and lists the exclusive resource fs.
struct Bench : LoggedCluster {
  VmId db = vm("db").vm_id("db");

  Bench() {
    state().config.resources["fs"] = {.agent = "ocf:heartbeat:Filesystem",
                                      .parameters = {{"directory", "/srv/db"}}};
    policy().resources = {"fs"};
  }
  VmPolicy& policy() { return state().config.vms["db"].policy; }
  StartVm start_on(const std::string& name) {
    return {db, state().vms.at(db).generation, host(name)};
  }
  ReportResource report(NodeId id, ResourceState found) {
    const HeldResource* held = held_resource(state(), id, "fs");
    return {"fs", held == nullptr ? OpId{} : held->claim, found};
  }
};

}  // namespace

TEST_CASE("A start is rejected while another node holds an exclusive resource of the VM") {
  Bench bench;
  bench.must(bench.report(n1, ResourceState::stop_failed), n1);
  CHECK(bench.deliver(bench.start_on("n2")).rejection ==
        notice::resource_held_elsewhere("fs", "n1"));
  SECTION("until that node reports it as inactive") {
    bench.must(bench.report(n1, ResourceState::inactive), n1);
  }
  SECTION("until that node is confirmed dead") {
    bench.leaves_ring(n1);
    CHECK(bench.deliver(bench.start_on("n2")).rejection == notice::resource_held_elsewhere);
    bench.must(bench.forced(NodeCommandKind::confirm_dead, "n1"));
  }
  bench.must(bench.start_on("n2"));
  CHECK(held_resource(bench.state(), n2, "fs")->state == ResourceState::starting);
  CHECK(bench.state().durable_floor == bench.state().position.index);
}

TEST_CASE("A VM is placed on the node that keeps its resource, even if another is more ready") {
  Bench bench;
  bench.must(bench.report(n1, ResourceState::stop_failed), n1);
  VmState& vm = bench.state().vms.at(bench.db);
  vm.definition.resources = {"fs"};
  vm.readiness.needs = Digest(1);
  vm.readiness.ready.insert(n2);
  const PlacementInput input(bench.state(), bench.state().time);
  CHECK(std::get<Chosen>(place(input, {bench.db, Cause::desired, n1})).node == n1);
}

TEST_CASE("A report from before a start does not change the holder of a resource") {
  Bench bench;
  bench.must(bench.report(n2, ResourceState::active), n2);
  const ReportResource delayed = bench.report(n2, ResourceState::active);
  bench.must(bench.start_on("n2"));
  CHECK(bench.deliver(delayed, n2).rejection == notice::resource_report_stale);
  CHECK(bench.deliver(bench.report(n2, ResourceState::inactive), n2).rejection ==
        notice::resource_report_stale);
  CHECK(held_resource(bench.state(), n2, "fs")->state == ResourceState::starting);
}

TEST_CASE("A start waits until a new boot has probed the exclusive resource") {
  Bench bench;
  bench.state().vms.at(bench.db).last_host = bench.host("n1");  // or the VM itself is awaited
  bench.joins(n3, another_boot(), bench.node_state("n3").machine);
  CHECK(bench.deliver(bench.start_on("n2")).rejection == notice::resource_not_probed("fs", "n3"));
}

TEST_CASE("Resources that VMs list in contradictory orders can still stop") {
  NodeState node;
  node.resources["a"].requires_ = {"b"};
  node.resources["b"].requires_ = {"a", "lun"};
  node.resources["lun"];
  CHECK(!has_dependents(node, "a"));
  CHECK(!has_dependents(node, "b"));
  CHECK(has_dependents(node, "lun"));
}

TEST_CASE("The timeouts of a VM and of its resources determine the deadline of its start") {
  Bench bench;
  CHECK(migration_timeout(bench.state(), bench.state().vms.at(bench.db)) == Duration(0));
  bench.policy().start_timeout = Duration(500000);
  bench.policy().migration_timeout = Duration(7000);
  bench.must(bench.start_on("n2"));
  const VmState& db = bench.state().vms.at(bench.db);
  CHECK(db.operation->deadline - db.operation->since == Duration(2 * 500000 + 60000));
  CHECK(migration_timeout(bench.state(), db) == Duration(7000));
}

TEST_CASE("A Filesystem resource provides only the paths below its directory") {
  Bench bench;
  const Configuration& config = bench.state().config;
  CHECK(path_activation(config, config.vms.at("db"), "/srv/db/disk.img") == PathActivation::yes);
  CHECK(path_activation(config, config.vms.at("db"), "/srv/db2/disk.img") == PathActivation::no);
  CHECK(path_activation(config, config.vms.at("web"), "/srv/db/disk.img") == PathActivation::no);
}

TEST_CASE("A forecast does not start a VM whose resource has failed to stop on a drained node") {
  Bench bench;
  const bool stuck = GENERATE(false, true);
  bench.must(bench.start_on("n1"));
  bench.must(bench.report(n1, stuck ? ResourceState::stop_failed : ResourceState::active), n1);
  VmState& vm = bench.state().vms.at(bench.db);
  vm.definition.resources = {"fs"};
  vm.operation.reset();
  vm.holders.clear();
  bench.node_state("n1").maintenance = true;
  const Forecast result = forecast(bench.state(), {}, bench.now());
  REQUIRE(result.unplaced.size() == (stuck ? 1U : 0U));
  CHECK(result.feasible == !stuck);
}

TEST_CASE("Invalid resource declarations are rejected") {
  Bench bench;
  Configuration& config = bench.state().config;
  REQUIRE(check_resources(config).empty());
  const auto only_error = [&] {
    const std::vector<Finding> findings = check_resources(config);
    REQUIRE(findings.size() == 1);
    return findings[0].notice;
  };
  SECTION("an agent outside the agents' directory") {
    config.resources["fs"].agent = GENERATE("ocf:..:x", "ocf:a:../../x", "ocf:a", "/bin/sh");
    CHECK(only_error() == notice::resource_agent_invalid);
  }
  SECTION("a password among the parameters") {
    config.resources["fs"].parameters["password"] = "x";
    CHECK(only_error() == notice::resource_parameter_secret);
  }
  SECTION("two names for one storage") {
    config.resources["other"] = config.resources["fs"];
    CHECK(only_error() == notice::resource_same_as);
  }
  SECTION("an unknown resource") {
    bench.policy().resources = {"missing"};
    CHECK(only_error() == notice::resource_unknown);
  }
}

}  // namespace resource_holders_test
