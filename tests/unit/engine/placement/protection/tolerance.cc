#include "clusterd/engine/placement/protection/tolerance.h"

#include "clusterd/base/prng.h"
#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/engine/cluster/membership/membership.h"
#include "clusterd/engine/placement/protection/protection.h"
#include "clusterd/engine/vm/inventory/domain_cache.h"
#include "clusterd/engine/whatif/forecast.h"
#include "clusterd/engine/whatif/offline.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace tolerance_test {

using namespace clusterd;
using clusterd::test::ClusterBuilder;
using clusterd::test::gib;

namespace {

// Nodes with one vote, one small VM and one working fence device each.
struct Cluster : ClusterBuilder {
  explicit Cluster(std::uint32_t nodes) {
    for (std::uint32_t i = 1; i <= nodes; ++i) {
      const std::string name = "n" + std::to_string(i);
      node(name).vm("vm" + std::to_string(i), {.on = name, .memory = gib(1), .vcpus = 1});
      node_declaration(name).fencing = {{"bmc-" + name}};
      assume_devices_work(state(), NodeId(i));
    }
    votes({1, nodes / 2 + 1});
  }
  void votes(VoteStatus status) {
    for (auto& [id, node] : state().nodes) node.facts.votes = status;
  }
  void arm_watchdogs() {
    for (auto& [id, node] : state().nodes) {
      node.watchdog.emplace();
      node.watchdog->boot = node.boot;
      node.watchdog->armed = true;
      node.watchdog->nodes = static_cast<std::uint32_t>(state().nodes.size());
    }
  }
  ReserveReport reserve() {
    return report_reserve(state(), reserve_of(state(), state().time), state().time);
  }
  std::pair<std::uint32_t, LimitCause> result() {
    const ReserveReport report = reserve();
    return {report.tolerated, report.limit.cause};
  }
  ForecastReport what_if(const FlatSet<NodeId>& down) {
    return report_forecast(state(), forecast_failure(state(), down, state().time));
  }
};

std::pair<std::uint32_t, LimitCause> limited(std::uint32_t tolerated, LimitCause cause) {
  return {tolerated, cause};
}

}  // namespace

TEST_CASE("tolerance: a loss of power needs a fencing level that survives it, or a watchdog") {
  using Names = std::vector<std::string>;
  Cluster cluster(3);
  auto& devices = cluster.state().config.fence_devices;
  for (const char* name : {"bmc-n1", "bmc-n2", "bmc-n3"}) devices[name].agent = "fence_ipmilan";
  CHECK(cluster.reserve().ok);
  CHECK(cluster.reserve().power_loss == Names{"n1", "n2", "n3"});
  CHECK(cluster.what_if({NodeId(2)}).power_loss == Names{"n2"});
  SECTION("a PDU counts only in a level without the BMC") {
    devices["pdu-n1"].agent = devices["pdu-n2"].agent = "fence_apc";
    cluster.node_declaration("n1").fencing = {{"bmc-n1"}, {"pdu-n1"}};
    cluster.node_declaration("n2").fencing = {{"bmc-n2", "pdu-n2"}};
    for (const NodeId id : {NodeId(1), NodeId(2)}) assume_devices_work(cluster.state(), id);
    CHECK(cluster.reserve().power_loss == Names{"n2", "n3"});
  }
  SECTION("the declaration decides for an unknown agent") {
    devices["bmc-n1"].agent = devices["bmc-n2"].agent = "fence_unknown";
    devices["bmc-n1"].survives_host = true;
    CHECK(cluster.reserve().power_loss == Names{"n2", "n3"});
  }
  SECTION("watchdogs close the gap") {
    cluster.arm_watchdogs();
    CHECK(cluster.reserve().power_loss.empty());
  }
  SECTION("the configuration can accept it") {
    cluster.state().config.cluster.reserve_power_loss = false;
    CHECK(cluster.reserve().power_loss.empty());
    CHECK(cluster.what_if({NodeId(2)}).power_loss.empty());
  }
}

TEST_CASE("tolerance: one of two nodes halts the other by a loss of power, even if it is empty") {
  Cluster cluster(2);
  cluster.votes({1, 1});
  cluster.state().view.wait_for_all = true;
  cluster.vm_state("vm2").holders.clear();
  cluster.node_state("n2").maintenance = true;
  CHECK(cluster.what_if({NodeId(2)}).power_loss == std::vector<std::string>{"n2"});
}

TEST_CASE("tolerance: watchdogs do not cover a loss of power on half of the nodes") {
  Cluster cluster(4);
  cluster.votes({1, 3, 1, true});
  cluster.arm_watchdogs();
  CHECK(cluster.what_if({NodeId(1)}).power_loss.empty());
  CHECK(cluster.what_if({NodeId(1), NodeId(2)}).power_loss.size() == 2);
}

TEST_CASE("tolerance: three nodes recover one failure, and none after that") {
  Cluster cluster(3);
  CHECK(cluster.result() == limited(1, LimitCause::too_few_votes));
  CHECK(cluster.reserve().capacity.tolerated == 2);
  CHECK(cluster.reserve().ok);
  cluster.record_death("n3").run("vm3", "n1");
  CHECK(cluster.result() == limited(0, LimitCause::too_few_votes));
  CHECK_FALSE(cluster.reserve().ok);
  CHECK(cluster.reserve().capacity.ok);
  CHECK(unprotected_vms(cluster.state()).at(Exposure::no_quorum) == 3);
}

TEST_CASE("tolerance: a quorum device counts only while it can vote for the survivors") {
  Cluster cluster(4);
  cluster.state().view.wait_for_all = true;
  cluster.state().config.cluster.min_healthy_percent = 0;
  QuorumFacts facts{.votes = cluster.state().view.votes, .device_votes = 3, .quorum = 4};
  const auto result = [&] {
    cluster.votes(vote_status(facts, NodeId(1)));
    return cluster.result();
  };
  CHECK(result() == limited(3, LimitCause::no_placement));
  facts.device_needs_half = true;
  CHECK(result() == limited(2, LimitCause::too_few_votes));
  facts.device_disconnected = true;
  CHECK(result() == limited(0, LimitCause::too_few_votes));
}

TEST_CASE("tolerance: a node that cannot be fenced is named") {
  Cluster cluster(5);
  NodeState& node = cluster.node_state("n4");
  SECTION("it has no device") {
    cluster.node_declaration("n4").fencing.clear();
  }
  SECTION("its device does not respond") {
    node.device_status["bmc-n4"].power = Power::unknown;
  }
  SECTION("it can be suspended") {
    node.facts.may_sleep = true;
  }
  CHECK(cluster.result() == limited(0, LimitCause::no_fence_method));
  CHECK(cluster.reserve().limit.node == "n4");
}

TEST_CASE("tolerance: a fence device must be reachable from a survivor") {
  Cluster cluster(5);
  for (const std::uint32_t id : {1U, 2U, 3U}) {
    cluster.node_state("n5").device_status["bmc-n5"].unreachable_from[NodeId(id)] = "timeout";
  }
  CHECK(cluster.result() == limited(1, LimitCause::no_fence_method));
  CHECK(cluster.reserve().limit.down == std::vector<std::string>{"n4", "n5"});
}

TEST_CASE("tolerance: an empty node must be fenceable only if it could receive VMs first") {
  Cluster cluster(5);
  cluster.node_declaration("n5").fencing.clear();
  cluster.vm_state("vm5").holders.clear();
  cluster.command("vm5", DesiredState::stopped);
  CHECK(cluster.result() == limited(1, LimitCause::no_fence_method));
  cluster.node_state("n5").maintenance = true;
  CHECK(cluster.result() == limited(2, LimitCause::too_few_votes));
}

TEST_CASE("tolerance: a cluster that starts nothing recovers nothing") {
  Cluster cluster(3);
  cluster.state().disarm = Disarm{};
  CHECK(cluster.result() == limited(0, LimitCause::disarmed));
  cluster.state().untrusted_after = OpId{};
  CHECK(cluster.result() == limited(0, LimitCause::untrusted_state));
}

TEST_CASE("tolerance: the search by groups finds the same number as trying every set") {
  for (std::uint64_t seed = 1; seed <= 150; ++seed) {
    Prng prng(seed);
    const auto count = static_cast<std::uint32_t>(2 + prng.next() % 6);
    Cluster cluster(count);
    ClusterState& state = cluster.state();
    if (prng.chance(300)) cluster.arm_watchdogs();
    if (prng.chance(300)) state.config.cluster.max_fences_per_hour = 1 + prng.next() % 2;
    state.view.wait_for_all = prng.chance(700);
    const std::uint32_t device = prng.chance(500) ? count - 1 : 0;
    std::uint32_t all = device;
    for (auto& [id, votes] : state.view.votes) all += votes = prng.chance(200) ? 2 : 1;
    for (auto& [id, node] : state.nodes) {
      node.facts.votes = {state.view.votes.at(id), all / 2 + 1, prng.chance(900) ? device : 0};
      DeviceStatus& bmc = node.device_status.begin()->second;
      if (prng.chance(60)) bmc.power = Power::unknown;
      if (prng.chance(100)) bmc.unreachable_from[NodeId(id.value % count + 1)] = "timeout";
      if (prng.chance(300)) cluster.vm_state("vm" + std::to_string(id.value)).holders.clear();
      if (!prng.chance(100)) continue;
      state.view.voters.erase(id);
      state.view.daemon_down.insert(id);
    }
    const FailureModel model(state, state.time);
    std::size_t smallest = count;
    for (std::uint32_t bits = 0; bits < 1U << count; ++bits) {
      FlatSet<NodeId> down;
      for (std::uint32_t i = 0; i < count; ++i) {
        if ((bits >> i & 1U) != 0) down.insert(NodeId(i + 1));
      }
      if (model.blocker(down)) smallest = std::min(smallest, down.size());
    }
    CAPTURE(seed);
    const Tolerance found = tolerance_of(model, Reserve{.tolerated = count});
    REQUIRE(found.tolerated == std::max<std::size_t>(smallest, 1) - 1);
    REQUIRE(model.blocker(found.down) == found.limit);
  }
}

TEST_CASE("tolerance: a search that is cut short reports a lower bound") {
  Cluster cluster(7);
  const FailureModel model(cluster.state(), cluster.state().time);
  const Tolerance found = tolerance_of(model, Reserve{.tolerated = 6}, 2 * 7);
  CHECK(found.tolerated == 1);
  CHECK(found.at_least);
  CHECK(found.limit.cause == LimitCause::search_limit);
}

TEST_CASE("what-if: nothing is recovered after a loss of quorum") {
  Cluster cluster(3);
  const ForecastReport report = cluster.what_if({NodeId(1), NodeId(2)});
  CHECK_FALSE(report.feasible);
  CHECK(report.actions.empty());
  CHECK(report.unrecovered.size() == 2);
  REQUIRE(report.blocked_by);
  CHECK(report.blocked_by->cause == LimitCause::too_few_votes);
  CHECK(report.reserve->tolerated == 0);
}

TEST_CASE("what-if: only the VMs of a node that can be fenced are recovered") {
  Cluster cluster(5);
  cluster.node_declaration("n2").fencing.clear();
  FlatSet<NodeId> down{NodeId(1)};
  SECTION("it fails now") {
    down.insert(NodeId(2));
  }
  SECTION("it is already lost") {
    cluster.lose("n2");
  }
  const ForecastReport report = cluster.what_if(down);
  CHECK_FALSE(report.feasible);
  REQUIRE(report.actions.size() == 1);
  CHECK(report.actions[0].vm == "vm1");
  REQUIRE(report.unrecovered.size() == 1);
  CHECK(report.unrecovered[0].vm == "vm2");
  CHECK(report.blocked_by->node == "n2");
}

TEST_CASE("tolerance: a plan from a saved status keeps its votes and its fencing") {
  Cluster cluster(4);
  cluster.votes({1, 3, 1, true});
  if (GENERATE(false, true)) cluster.node_state("n2").device_status.clear();
  const ClusterState& live = cluster.state();
  const StatusReport saved = report_status(live, {.quorate = true, .active = true}, live.time);
  const ClusterState planned = offline_state(live.config, &saved).state;
  const ReserveReport report =
      report_reserve(planned, reserve_of(planned, planned.time), planned.time);
  CHECK(limited(report.tolerated, report.limit.cause) == cluster.result());
}

TEST_CASE("status: an outdated replica does not report absent nodes or any VM as running") {
  Cluster cluster(3);
  const ClusterState& state = cluster.state();
  const LocalView local{.in_view = true, .group = {NodeId(1)}};
  const Reserve capacity = reserve_of(state, state.time);
  const StatusReport report = report_current_status(state, local, state.time, &capacity);
  CHECK(report.nodes[0].state == NodeStatus::online);
  CHECK(report.nodes[1].state == NodeStatus::unknown);
  for (const VmReport& vm : report.vms) {
    CHECK(vm.state == VmStatus::unknown);
    CHECK(vm.health == Health::unknown);
  }
  CHECK(explain_vm(state, local, "vm2", state.time)->vm.state == VmStatus::unknown);
  CHECK_FALSE(report.reserve);
  CHECK(report.coverage.recovered == 3);  // the last known value
}

}  // namespace tolerance_test
