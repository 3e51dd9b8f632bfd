// Tests failed starts, from the planner through `apply` to the reports.
#include "clusterd/engine/vm/constraints/start_retry.h"

#include "clusterd/engine/admin/commands/apply_config.h"
#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/admin/status/vm_status.h"
#include "tests/support/catch.h"
#include "tests/support/logged_cluster.h"

namespace start_retry_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

// Executes every plan. Each operation takes one step of 500 ms. `web` is down, and ran on n1.
struct Starts : LoggedCluster {
  std::map<std::pair<std::string, NodeId>, StartError> errors;
  std::string message = "failed";
  std::map<std::string, std::vector<NodeId>> attempts;
  std::size_t preemptions = 0;

  Starts() {
    vm_state("web").holders.clear();
    vm_state("web").next_cause = Cause::restart_in_place;
  }
  void fails_everywhere(const std::string& name, StartError error) {
    for (const NodeId id : {n1, n2, n3}) errors[{name, id}] = error;
  }
  void step() {
    for (const Body& intent : plan_vms(state(), now(), Detail::omit).intents) must(intent);
    wait(500ms);
    for (const auto& [id, vm] : build().vms) {
      if (!vm.operation) continue;
      const NodeId node = vm.operation->executor.node;
      VmOperationResult closed{vm.operation->id, id, Outcome::done, DomainState::absent, message};
      const auto error = errors.find({vm.name, node});
      if (vm.operation->kind == VmOpKind::stop) {
        ++preemptions;
      } else {
        attempts[vm.name].push_back(node);
        if (error == errors.end()) {
          closed.state = DomainState::running;
        } else {
          closed.outcome = Outcome::failed_without_effect;
          closed.start_error = error->second;
        }
      }
      must(closed, node);
    }
  }
  void run_for(Duration time) {
    for (const ClusterTime end = now() + time; now() < end;) step();
  }
  std::optional<NodeId> runs_on(const std::string& name) {
    const auto host = active_on(vm_state(name));
    return host ? std::optional(host->node) : std::nullopt;
  }
  VmReport report() {
    VmOutlook outlook(state(), now());
    return report_vm(state(), LocalView{.active = true}, web, outlook, now());
  }
  // Fills a node with one VM.
  void fill(const std::string& node, bool preemptible) {
    PlacementRules rules;
    rules.allow = {node};
    vm("on-" + node,
       {.on = node, .memory = gib(59), .placement = rules, .preemptible = preemptible});
    node_declaration(node).host_reserved = Resources{gib(4), 0};
  }
};

using Nodes = std::vector<NodeId>;

}  // namespace

TEST_CASE(
    "failed starts: waiting for a lock neither uses the restart policy nor fills the history") {
  Starts cluster;
  cluster.fails_everywhere("web", StartError::image_locked);
  cluster.run_for(1h);
  const FailureRecord& failures = cluster.vm_state("web").failures;
  CHECK(failures.recent.empty());
  CHECK(failures.relocations == 0);
  CHECK(cluster.state().history.size() == 6);  // one start and one failure on each node
  CHECK(cluster.report().state == VmStatus::pending);
  CHECK(cluster.report().start_blocked.value().cause.error == StartError::image_locked);
  cluster.errors.clear();
  cluster.run_for(kTransientRetry + 500ms);
  CHECK(cluster.runs_on("web") == n1);
  CHECK_FALSE(cluster.report().start_blocked);
}

TEST_CASE("failed starts: the reported state does not change during a retry") {
  Starts cluster;
  const auto [error, expected] = GENERATE(std::pair(StartError::image_locked, VmStatus::pending),
                                          std::pair(StartError::secret_missing, VmStatus::failed));
  cluster.fails_everywhere("web", error);
  cluster.run_for(2s);
  cluster.wait(kFirstSlowRetry);
  CHECK(cluster.report().state == expected);
  cluster.must(plan_vms(cluster.state(), cluster.now()).intents.at(0));
  CHECK(cluster.report().state == expected);
}

TEST_CASE("failed starts: every round tries every node, and explain has each node's error") {
  Starts cluster;
  cluster.fails_everywhere("web", StartError::network_unavailable);
  cluster.errors[{"web", n2}] = StartError::out_of_memory;
  cluster.run_for(kFirstSlowRetry + 5s);
  CHECK(cluster.attempts["web"] == Nodes{n1, n2, n3, n1, n2, n3});
  const auto explained = explain_vm(cluster.state(), {}, "web", cluster.now()).value();
  CHECK(explained.nodes.at(0).start_error.value().error == StartError::network_unavailable);
  CHECK(explained.nodes.at(1).start_error.value().error == StartError::out_of_memory);
  CHECK_FALSE(explained.nodes.at(1).fits);
}

TEST_CASE("failed starts: hard rules still exclude nodes") {
  Starts cluster;
  cluster.declaration("web").policy.placement->avoid = {"n2"};
  cluster.errors[{"web", n1}] = cluster.errors[{"web", n3}] = StartError::unrecognized;
  cluster.run_for(5s);
  CHECK(cluster.attempts["web"] == Nodes{n1, n3});
  CHECK(cluster.report().state == VmStatus::failed);
}

TEST_CASE("failed starts: a change that may help causes an immediate attempt") {
  Starts cluster;
  cluster.fails_everywhere("web", StartError::storage_unavailable);
  cluster.run_for(2s);
  cluster.errors.clear();
  cluster.step();
  REQUIRE_FALSE(cluster.runs_on("web"));
  SECTION("an operator starts the VM") {
    cluster.must(VmCommandEntry{cluster.web, VmCommandKind::start});
  }
  SECTION("a node has a new daemon") {
    cluster.state().view.voters.at(n3).incarnation = Incarnation(77);
  }
  SECTION("the domain XML changes") {
    Configuration next = cluster.state().config;
    next.vms["web"].domain.xml = Digest(7);
    cluster.state() = with_configuration(cluster.state(), next);
  }
  cluster.step();
  CHECK(cluster.runs_on("web"));
}

TEST_CASE("failed starts: a VM is preempted only once for a start that keeps failing") {
  Starts cluster;
  cluster.fill("n1", false);
  cluster.fill("n2", true);
  cluster.errors[{"web", n3}] = StartError::network_unavailable;
  SECTION("after an error of the node, the preempted VM returns") {
    cluster.errors[{"web", n2}] = StartError::network_unavailable;
    cluster.run_for(30min);
    CHECK(cluster.preemptions == 1);
    CHECK(cluster.runs_on("on-n2") == n2);
    cluster.errors.erase({"web", n2});
    cluster.run_for(31min);
  }
  SECTION("after a transient error, the room stays reserved") {
    cluster.errors[{"web", n2}] = StartError::image_locked;
    cluster.run_for(30min);
    CHECK(cluster.preemptions == 1);
    CHECK_FALSE(cluster.runs_on("on-n2"));
    cluster.errors.erase({"web", n2});
    cluster.run_for(3s);
  }
  CHECK(cluster.runs_on("web") == n2);
}

TEST_CASE(
    "failed starts: an affinity group retries together, and a broken member blocks no other") {
  Starts cluster;
  PlacementRules rules;
  rules.affinity = {"web"};
  cluster.vm("db", {.placement = rules});
  SECTION("both fail on the first node") {
    cluster.errors[{"web", n1}] = cluster.errors[{"db", n1}] = StartError::network_unavailable;
    cluster.run_for(2s);
    CHECK(cluster.runs_on("web") == n2);
    CHECK(cluster.runs_on("db") == n2);
  }
  SECTION("one has failed everywhere before the other is started") {
    cluster.command("db", DesiredState::stopped);
    cluster.fails_everywhere("web", StartError::secret_missing);
    cluster.run_for(2s);
    cluster.command("db", DesiredState::running);
    cluster.step();
    CHECK(cluster.runs_on("db"));
  }
}

TEST_CASE("failed starts: retries do not use up parallel_starts_per_node") {
  Starts cluster;
  cluster.state().config.cluster.parallel_starts_per_node = 1;
  PlacementRules rules;
  rules.allow = {"n2"};
  for (const char* name : {"a", "b", "c", "d", "e"}) {
    cluster.vm(name, {.priority = 900, .placement = rules});
    cluster.fails_everywhere(name, StartError::image_locked);
  }
  cluster.vm("last", {.priority = 1, .placement = rules});
  cluster.run_for(3s);
  CHECK(cluster.runs_on("last") == n2);
}

TEST_CASE("failed starts: a retry does not wait for start_after again") {
  Starts cluster;
  cluster.vm("db").declaration("web").policy.start_after = {{"db"}};
  cluster.fails_everywhere("db", StartError::secret_missing);
  cluster.fails_everywhere("web", StartError::image_locked);
  cluster.run_for(5s);
  REQUIRE_FALSE(cluster.attempts["web"].empty());  // its timeout ended before the test began
  cluster.errors.erase({"web", n1});
  cluster.run_for(3s);
  CHECK(cluster.runs_on("web") == n1);
}

TEST_CASE("failed starts: an unknown outcome is not a failed start") {
  Starts cluster;
  cluster.must(plan_vms(cluster.state(), cluster.now()).intents.at(0));
  VmOperationResult closed{cluster.vm_state("web").operation->id, cluster.web, Outcome::unknown};
  closed.start_error = StartError::network_unavailable;
  cluster.must(closed, n1);
  cluster.wait(1h);
  CHECK(cluster.vm_state("web").holders.size() == 1);
  CHECK(cluster.vm_state("web").failures.starts == StartFailures{});
  CHECK(plan_vms(cluster.state(), cluster.now()).intents.empty());
}

TEST_CASE("failed starts: only the end of a long message is replicated") {
  Starts cluster;
  cluster.fails_everywhere("web", StartError::unrecognized);
  cluster.message = std::string(4000, 'x') + "\ncause";
  cluster.step();
  const std::string kept = cluster.report().start_blocked.value().cause.message;
  CHECK(kept.size() < 300);
  CHECK(kept.ends_with("x cause"));
}

TEST_CASE("failed starts: a definition that one node rejects is tried on the others at once") {
  Starts cluster;
  cluster.fill("n3", true);
  cluster.errors[{"web", n1}] = StartError::invalid_definition;
  SECTION("another node accepts it") {
    cluster.run_for(1s);
    CHECK(cluster.runs_on("web") == n2);
  }
  SECTION("after a second rejection no VM is preempted for it") {
    cluster.errors[{"web", n2}] = StartError::invalid_definition;
    cluster.run_for(kFirstSlowRetry + 5s);
    CHECK(cluster.attempts["web"] == Nodes{n1, n2, n1});
    CHECK(cluster.preemptions == 0);
    CHECK(cluster.report().state == VmStatus::failed);
  }
}

}  // namespace start_retry_test
