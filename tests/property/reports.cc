// Checks that the status of random states is safe to act on: an operator may start a VM by hand
// that is reported as stopped, and may unplug a node that is reported as dead.
#include <algorithm>

#include "clusterd/codec/json_report.h"
#include "clusterd/engine/admin/status/cluster_status.h"
#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/engine/vm/mirrors/mirror_status.h"
#include "clusterd/model/api/inventory_report.h"
#include "clusterd/model/api/names.h"
#include "tests/support/catch.h"
#include "tests/support/random_cluster.h"

namespace reports_test {

namespace {

using namespace clusterd;
using namespace clusterd::test;

const VmState& vm_of(const ClusterState& state, const VmReport& report) {
  const auto found = std::find_if(state.vms.begin(), state.vms.end(),
                                  [&](const auto& vm) { return vm.first.str() == report.uuid; });
  REQUIRE(found != state.vms.end());
  return found->second;
}

void check_vm(const ClusterState& state, const VmReport& report) {
  CAPTURE(report.name, name_of(report.state));
  const VmState& vm = vm_of(state, report);
  REQUIRE(report.name == vm.name);
  const bool gone = report.state == VmStatus::stopped || report.state == VmStatus::pending ||
                    report.state == VmStatus::failed;
  if (report.state == VmStatus::held) {
    REQUIRE(vm.hold);
  } else if (report.start_blocked && vm.operation) {  // a retry keeps the state of the failure
    REQUIRE((!gone || vm.operation->kind == VmOpKind::start));
  } else if (report.state == VmStatus::unknown && vm.holders.empty() && !vm.operation) {
    const auto is_absent = [&](NodeId node) { return !state.view.voters.contains(node); };
    REQUIRE(std::ranges::any_of(vm.awaiting, is_absent));
  } else {
    REQUIRE(gone == (vm.holders.empty() && !vm.operation));
  }
  REQUIRE(report.node.empty() == vm.holders.empty());
  const bool wanted = report.desired == DesiredState::running;
  if (wanted && report.state != VmStatus::running) REQUIRE(report.reason);
  if (report.state != VmStatus::running) return;
  const auto runs = std::find_if(vm.holders.begin(), vm.holders.end(), [](const auto& holder) {
    return holder.second.state == DomainState::running;
  });
  REQUIRE(runs != vm.holders.end());
  REQUIRE_FALSE(state.nodes.at(runs->first.node).dead.contains(runs->first.boot));
}

void check_node(const ClusterState& state, const NodeReport& report) {
  CAPTURE(report.name, name_of(report.state));
  const auto node = std::find_if(state.nodes.begin(), state.nodes.end(), [&](const auto& known) {
    return known.second.name == report.name;
  });
  REQUIRE(node != state.nodes.end());
  const auto member = state.view.voters.find(node->first);
  const bool present = member != state.view.voters.end();
  if (report.state == NodeStatus::online) {
    REQUIRE(present);
    REQUIRE(member->second.phase == MemberPhase::synced);
    REQUIRE(member->second.inventory_done);
  } else {
    REQUIRE(report.reason);
  }
  if (report.state == NodeStatus::dead) {
    REQUIRE_FALSE(present);
    REQUIRE(node->second.dead.contains(node->second.boot));
  }
}

// An operator may reboot either node of a healthy mirror.
void check_mirror(const ClusterState& state, const StatusReport& report) {
  const MirrorReport& mirror = report.mirrors.front();
  if (mirror.state != MirrorCondition::healthy) {
    REQUIRE(mirror.reason);
    if (is_mirror_settling(state, mirror, report.time)) {
      // Without a further entry, the alarm follows. A mirror that was complete has no stale copy.
      REQUIRE_FALSE(is_mirror_settling(state, mirror, report.time + std::chrono::hours(25)));
      const Mirror& record = state.mirrors.at(mirror.name);
      REQUIRE((record.is_new || record.phase == MirrorPhase::mirrored));
      return;
    }
    REQUIRE(std::ranges::any_of(report.alarms, [](const Notice& alarm) {
      return alarm.code().starts_with("alarm_mirror_");
    }));
    return;
  }
  for (const auto& [node, copy] : state.mirrors.at(mirror.name).copies) {
    REQUIRE(copy.state == CopyState::current);
    REQUIRE(state.view.voters.at(node).incarnation == copy.reporter);
    REQUIRE(copy.observed.value().facts.disk == MirrorDisk::up_to_date);
  }
}

// The states that the random logs have not reached yet, although they must.
struct Unreached {
  std::set<VmStatus> vms{VmStatus::running, VmStatus::unknown,  VmStatus::stopped,
                         VmStatus::pending, VmStatus::starting, VmStatus::stuck};
  std::set<NodeStatus> nodes{NodeStatus::online, NodeStatus::lost,        NodeStatus::fencing,
                             NodeStatus::dead,   NodeStatus::daemon_down, NodeStatus::offline,
                             NodeStatus::joining};
  std::set<MirrorCondition> reached_by_mirrors;

  bool has_enough_mirrors() const {
    return reached_by_mirrors.contains(MirrorCondition::healthy) && reached_by_mirrors.size() >= 4;
  }
  bool is_empty() const { return vms.empty() && nodes.empty() && has_enough_mirrors(); }
};

}  // namespace

TEST_CASE("reports property: the status of any state is complete, accurate and has reasons") {
  Unreached unreached;
  // Some states are rare, and every new kind of entry changes the seeds that reach them.
  for (std::uint64_t seed = 1; seed <= 30 || (seed <= 300 && !unreached.is_empty()); ++seed) {
    RandomCluster world(seed);
    LocalView local;
    local.active = local.quorate = true;
    for (int i = 0; i < 300; ++i) {
      static_cast<void>(world.deliver(world.next()));
      if (i % 5 != 0) continue;
      CAPTURE(seed, i);
      const ClusterState& state = world.state();
      const StatusReport report = report_status(state, local, state.time);
      REQUIRE(report.vms.size() == state.vms.size());
      for (const auto& [id, node] : state.nodes) {
        if (std::ranges::count(report.nodes, id, &NodeReport::id) == 1) continue;
        REQUIRE((!state.view.votes.contains(id) && node.dead.contains(node.boot)));
      }
      for (const VmReport& vm : report.vms) {
        check_vm(state, vm);
        unreached.vms.erase(vm.state);
        const auto explained = explain_vm(state, local, vm.name, state.time);
        REQUIRE(explained);
        REQUIRE(explained->nodes.size() == report.nodes.size());
        REQUIRE(explained->history.size() <= 20);
        REQUIRE_FALSE(to_json(*explained).empty());
      }
      for (const NodeReport& node : report.nodes) {
        check_node(state, node);
        unreached.nodes.erase(node.state);
      }
      REQUIRE_FALSE(to_json(report).empty());
      if (report.mirrors.empty()) continue;
      check_mirror(state, report);
      unreached.reached_by_mirrors.insert(report.mirrors.front().state);
    }
  }
  CHECK(unreached.has_enough_mirrors());
  for (const VmStatus state : unreached.vms) FAIL_CHECK("no VM was " << name_of(state));
  for (const NodeStatus state : unreached.nodes) FAIL_CHECK("no node was " << name_of(state));
}

TEST_CASE("reports property: one VM and the nodes are reported as in the whole status") {
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    RandomCluster world(seed);
    for (int i = 0; i < 300; ++i) {
      static_cast<void>(world.deliver(world.next()));
      if (i % 7 != 0) continue;
      CAPTURE(seed, i);
      const ClusterState& state = world.state();
      LocalView local;
      local.active = local.quorate = i % 3 != 0;
      local.detection = Duration(1000);
      if (i % 4 == 0) local.unconfirmed = {NodeId(1)};
      const ClusterTime now = state.time + Duration(5000);
      const StatusReport whole = report_current_status(state, local, now, nullptr);
      REQUIRE(to_json(report_current_nodes(state, local, now)) == to_json(whole.nodes));
      for (const VmReport& vm : whole.vms) {
        const auto alone = report_current_vms(
            state, local, now, [&](const VmState& one) { return &one == &vm_of(state, vm); });
        REQUIRE(alone.size() == 1);
        REQUIRE(to_json(InventoryReport{true, {{alone.front()}}}) ==
                to_json(InventoryReport{true, {{vm}}}));
      }
    }
  }
}

}  // namespace reports_test
