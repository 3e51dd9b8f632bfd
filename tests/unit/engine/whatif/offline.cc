// Tests building a cluster state from files and a saved status.
#include "clusterd/engine/whatif/offline.h"

#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/whatif.h"
#include "tests/support/catch.h"
#include "tests/support/cluster_builder.h"

namespace offline_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

Configuration two_nodes() {
  Configuration config;
  for (const char* name : {"n1", "n2"}) config.nodes[name].capacity = Resources{gib(64), 32};
  VmDeclaration& web = config.vms["web"];
  web.policy.memory = gib(4);
  return config;
}

StatusReport saved_of(const ClusterState& state) {
  LocalView local;
  local.active = local.quorate = true;
  return report_status(state, local, state.time);
}

std::vector<Finding> errors(const OfflineState& offline) {
  std::vector<Finding> found;
  for (const Finding& finding : offline.findings) {
    if (finding.severity == Severity::error) found.push_back(finding);
  }
  return found;
}

std::vector<std::string> warnings(const OfflineState& offline) {
  std::vector<std::string> found;
  for (const Finding& finding : offline.findings) {
    if (finding.severity == Severity::warning) found.push_back(finding.path);
  }
  return found;
}

const VmState& vm_of(const OfflineState& offline, const std::string& name) {
  return offline.state.vms.at(offline.state.config.vms.at(name).domain.uuid);
}

using Lines = std::vector<std::string>;

}  // namespace

TEST_CASE("offline: without a status, every node is online and no VM runs") {
  const OfflineState offline = offline_state(two_nodes(), nullptr);
  CHECK(errors(offline).empty());
  REQUIRE(offline.state.nodes.size() == 2);
  for (const auto& [id, node] : offline.state.nodes) {
    CHECK_FALSE(node_exclusion(offline.state, id, offline.state.time));
  }
  const VmState& web = vm_of(offline, "web");
  CHECK(should_run(web));
  CHECK(web.holders.empty());
  CHECK(web.size == Resources{gib(4), 1});
}

TEST_CASE("offline: a VM without XML gets a unique and stable UUID") {
  Configuration config = two_nodes();
  config.vms["web2"] = config.vms["web"];
  const OfflineState offline = offline_state(config, nullptr);
  CHECK(offline.state.vms.size() == 2);
  CHECK(offline_state(config, nullptr).state == offline.state);
}

TEST_CASE("offline: a VM without a size and a node without a capacity are errors") {
  Configuration config = two_nodes();
  config.vms["web"].policy.memory.reset();
  config.nodes["n2"].capacity.reset();
  CHECK(errors(offline_state(config, nullptr)) ==
        std::vector<Finding>{{"nodes.n2", notice::plan_capacity_unknown()},
                             {"vms.web", notice::config_size_unknown()}});
}

TEST_CASE("offline: a size may come from the profile") {
  Configuration config = two_nodes();
  config.profiles["small"].memory = gib(1);
  config.vms["web"].policy.memory.reset();
  config.vms["web"].profile = "small";
  CHECK(errors(offline_state(config, nullptr)).empty());
}

TEST_CASE("offline: the state built from a saved status has the same status") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2").node("n3").backup("n4").node("n5");
  cluster.vm("a", {.on = "n1"}).vm("b", {.on = "n2", .memory = gib(7)}).vm("c").vm("d");
  cluster.command("d", DesiredState::stopped);
  cluster.vm_state("c").guest_off = true;
  cluster.lose("n2").record_death("n5");
  cluster.node_state("n3").maintenance = true;
  const ClusterState state = cluster.build();
  Configuration files = state.config;
  for (auto& [name, vm] : files.vms.edit_all()) {  // declare sizes instead of domain XML
    vm.policy.memory = vm.domain.size.memory;
    vm.policy.vcpus = vm.domain.size.vcpus;
    vm.domain = {};
  }
  const StatusReport saved = saved_of(state);
  const OfflineState offline = offline_state(files, &saved);
  CHECK(errors(offline).empty());
  CHECK(warnings(offline).empty());
  const StatusReport again = saved_of(offline.state);
  REQUIRE(again.nodes.size() == saved.nodes.size());
  for (std::size_t i = 0; i < saved.nodes.size(); ++i) {
    CAPTURE(saved.nodes[i].name);
    CHECK(again.nodes[i].id == saved.nodes[i].id);
    CHECK(again.nodes[i].state == saved.nodes[i].state);
    CHECK(again.nodes[i].role == saved.nodes[i].role);
    CHECK(again.nodes[i].capacity == saved.nodes[i].capacity);
    CHECK(again.nodes[i].memory_total == saved.nodes[i].memory_total);
    CHECK(again.nodes[i].memory_used == saved.nodes[i].memory_used);
  }
  for (std::size_t i = 0; i < saved.vms.size(); ++i) {
    CAPTURE(saved.vms[i].name);
    CHECK(again.vms[i].uuid == saved.vms[i].uuid);
    CHECK(again.vms[i].state == saved.vms[i].state);
    CHECK(again.vms[i].desired == saved.vms[i].desired);
    CHECK(again.vms[i].node == saved.vms[i].node);
    CHECK(again.vms[i].size == saved.vms[i].size);
  }
}

TEST_CASE("offline: the state of a node is preserved") {
  ClusterBuilder cluster;
  cluster.node("n1").node("n2");
  const ClusterState state = cluster.build();
  using enum NodeStatus;
  for (const NodeStatus status :
       {online, joining, maintenance, daemon_down, lost, dead, offline, fenced_but_alive}) {
    CAPTURE(name_of(status));
    StatusReport saved = saved_of(state);
    saved.nodes[1].state = status;
    CHECK(saved_of(offline_state(state.config, &saved).state).nodes[1].state == status);
  }
}

TEST_CASE("offline: a command stays in effect until the declared state changes") {
  ClusterBuilder cluster;
  cluster.node("n1").vm("web").command("web", DesiredState::stopped);
  const ClusterState state = cluster.build();
  const StatusReport saved = saved_of(state);
  CHECK_FALSE(should_run(vm_of(offline_state(state.config, &saved), "web")));
  Configuration files = state.config;
  files.vms["web"].policy.state = DesiredState::running;  // the same as the default
  CHECK_FALSE(should_run(vm_of(offline_state(files, &saved), "web")));
  StatusReport other = saved;
  other.vms[0].declared = DesiredState::stopped;
  CHECK(should_run(vm_of(offline_state(files, &other), "web")));
}

TEST_CASE("offline: nodes and VMs that are only in the status are kept, with a warning") {
  ClusterBuilder cluster;
  cluster.node("n1").backup("n2").vm("web", {.on = "n1", .memory = gib(9)});
  const StatusReport saved = saved_of(cluster.build());
  const OfflineState offline = offline_state(Configuration{}, &saved);
  CHECK(errors(offline).empty());
  CHECK(warnings(offline) == Lines{"nodes", "vms"});
  CHECK(capacity_of(offline.state, cluster.node_id("n1")).memory_used == gib(9));
  CHECK(offline.state.config.nodes.at("n2").role == NodeRole::backup);
}

TEST_CASE("offline: a node that is not in the status is new, with a warning") {
  ClusterBuilder cluster;
  cluster.node("n1");
  const ClusterState state = cluster.build();
  const StatusReport saved = saved_of(state);
  Configuration files = state.config;
  files.nodes["n2"].capacity = Resources{gib(64), 32};
  const OfflineState offline = offline_state(files, &saved);
  CHECK(errors(offline).empty());
  CHECK(warnings(offline) == Lines{"nodes.n2"});
  CHECK(offline.state.view.voters.size() == 2);
}

TEST_CASE("offline: a missing hardware capacity is derived from the capacity for VMs") {
  Configuration files;
  files.cluster.overcommit.memory = 1300;
  files.nodes["n1"].host_reserved = {gib(2), 1};
  files.vms["web"].policy.memory = gib(1);
  StatusReport saved;
  saved.nodes.resize(1);
  NodeReport& node = saved.nodes[0];
  node.name = "n1";
  node.state = NodeStatus::online;
  node.declared = true;
  node.memory_total = 71'234'567'891;
  node.vcpus_total = 124;
  const OfflineState offline = offline_state(files, &saved);
  CHECK(errors(offline).empty());
  const NodeCapacity room = capacity_of(offline.state, offline.state.nodes.begin()->first);
  CHECK(room.memory == 71'234'567'891);
  CHECK(room.vcpus == 124);
}

TEST_CASE("offline: a warning lists at most ten undeclared VMs") {
  ClusterBuilder cluster = ClusterBuilder().node("n1");
  const Configuration files = cluster.state().config;
  for (char name = 'a'; name <= 'l'; ++name) cluster.vm(std::string(1, name));
  const StatusReport saved = saved_of(cluster.build());
  CHECK(
      offline_state(files, &saved).findings.at(0).notice ==
      notice::plan_vms_only_in_status(Lines{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j"}, 2));
}

TEST_CASE("offline: problems in a saved status carry over into the plan") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2").vm("web", {.on = "n1"});
  StatusReport saved = saved_of(cluster.build());
  const auto read = [&] { return offline_state(cluster.state().config, &saved); };
  SECTION("an undeclared node accepts no VMs and needs no capacity") {
    saved.nodes.push_back({.id = NodeId(3), .name = "n3", .state = NodeStatus::online});
    CHECK(errors(read()).empty());
    CHECK(node_exclusion(read().state, NodeId(3), {}).value().kind == ExclusionKind::undeclared);
  }
  SECTION("a node that is being fenced is lost") {
    saved.nodes[1].state = NodeStatus::fencing;
    CHECK(saved_of(read().state).nodes[1].state == NodeStatus::lost);
  }
  SECTION("a paused VM stays paused") {
    saved.vms[0].state = VmStatus::paused;
    CHECK(saved_of(read().state).vms[0].state == VmStatus::paused);
  }
  SECTION("a VM on an unknown node is an error") {
    saved.vms[0].node = "n9";
    CHECK(errors(read()) ==
          std::vector<Finding>{{"vms.web", notice::plan_vm_on_unknown_node("n9")}});
  }
}

TEST_CASE("offline: a quarantined node is excluded only if it also has a problem") {
  ClusterBuilder cluster = ClusterBuilder().node("n1").node("n2");
  const std::string problem = GENERATE("", "libvirt does not respond");
  cluster.node_state("n2").facts.problem = problem;
  cluster.node_state("n2").unclean_exits.assign(kUncleanExits, cluster.state().time);
  const StatusReport saved = saved_of(cluster.build());
  const ClusterState state = offline_state(cluster.state().config, &saved).state;
  CHECK(saved_of(state).nodes[1].quarantined);
  CHECK(node_exclusion(state, NodeId(2), state.time).has_value() == !problem.empty());
}

}  // namespace offline_test
