// Failovers and site operations follow their guests until they answer.
#include "clusterd/engine/kernel/guest_recovery.h"

#include <algorithm>

#include "clusterd/engine/admin/status/recovery_status.h"
#include "clusterd/engine/kernel/failover_records.h"
#include "clusterd/model/config/abbreviated_list.h"
#include "clusterd/notices/recovery.h"
#include "clusterd/notices/site_operations.h"
#include "clusterd/runtime/notifier.h"
#include "tests/support/two_sites.h"

namespace guest_recovery_test {

using namespace clusterd;
using namespace clusterd::test;

namespace {

constexpr Duration kGrace{120'000};

// Lets web run on a node, with a guest agent that has not replied yet.
void boot(LoggedCluster& cluster, const std::string& node) {
  VmState& vm = cluster.vm_state("web");
  vm.holders.clear();
  vm.holders[cluster.host(node)] = {DomainState::running, false, cluster.now()};
  cluster.must(Tick{});
}

void answer(LoggedCluster& cluster, NodeId node) {
  cluster.must(ReportVm{cluster.web, cluster.vm_state("web").generation, DomainState::running,
                        StopCause::none, true},
               node);
}

// n1 has left the ring with web.
struct LostNode : LoggedCluster {
  explicit LostNode(std::uint32_t level = kGuestRecoveryLevel, bool had_agent = true) {
    state().feature_level = level;
    vm_state("web").guest.proven.agent = had_agent;
    state().view.voters.erase(n1);
    node_state("n1").loss.emplace();
    open_failover(state(), {n1}, now(), n2);
  }
  const FailoverRecord& failover() { return state().failovers.at(1); }
  const GuestRecovery& guest() { return failover().vms.at(web).guest; }
  Notice result() { return events(EventKind::failover_done).at(0).notice; }
};

// South has taken over web, whose domain has a channel for a guest agent.
struct Arrival : TwoSites {
  explicit Arrival(SiteTestOutcome tested) {
    south.state().config.domain_xml[Digest{}] =
        "<domain><channel><target name='org.qemu.guest_agent.0'/></channel></domain>";
    south.state().sites.tests["shop"].last.emplace().result.vms = {{"web", tested}};
    south.lose_contact();
    south.must(south.order(SiteOpKind::failover));
    south.state().feature_level = kGuestRecoveryLevel;
    south.activate();
    boot(south, "n1");
    south.advance();
  }
  RecoveryReport report() { return report_recoveries(south.state(), Duration(0)).at(south.web); }
};

}  // namespace

TEST_CASE("recovery: the time of the answer is reported with the detection, and notified") {
  LostNode cluster;
  boot(cluster, "n2");
  CHECK_FALSE(cluster.failover().done);
  Notifier notifier;
  CHECK(notifier.collect(cluster.state(), n2).empty());
  cluster.wait(Duration(20'000));
  answer(cluster, n2);
  CHECK(cluster.result() == notice::failover_complete);
  CHECK(report_recoveries(cluster.state(), Duration(5000)).at(cluster.web).healthy_after ==
        Duration(25'000));
  const auto notified = notifier.collect(cluster.state(), n2);
  REQUIRE(notified.size() == 1);
  CHECK(std::ranges::count(notified[0], "CLUSTERD_FAILOVER=1") == 1);
  CHECK_THAT(notified[0].back(),
             Catch::StartsWith("CLUSTERD_RECOVERIES=web ") && Catch::EndsWith(" 20 s\n"));
}

TEST_CASE("recovery: a VM that is deleted before it answers ends its failover as not recovered") {
  LostNode cluster;
  boot(cluster, "n2");
  cluster.vm_state("web").holders.clear();
  cluster.must(Tick{});
  REQUIRE_FALSE(cluster.failover().done);
  cluster.delete_vm("web");
  CHECK(cluster.guest().state == RecoveryState::stopped);
  CHECK(cluster.result() == notice::failover_incomplete);
}

TEST_CASE("recovery: the first reply of an agent dates the recovery only within boot_grace") {
  LostNode cluster(kGuestRecoveryLevel, false);
  boot(cluster, "n2");
  CHECK(cluster.guest().state == RecoveryState::unchecked);
  CHECK(cluster.result() == notice::failover_complete);
  const bool is_late = GENERATE(false, true);
  cluster.wait(is_late ? kGrace : kGrace / 2);
  answer(cluster, n2);
  CHECK(cluster.guest().state == (is_late ? RecoveryState::unchecked : RecoveryState::healthy));
}

TEST_CASE("recovery: what a returning node reported before its loss is no answer") {
  LostNode cluster;
  cluster.vm_state("web").holders.begin()->second.had_agent = true;
  const NodeState& node = cluster.node_state("n1");
  Member& member = cluster.state().view.voters[n1];
  member = {node.boot, Incarnation(9), node.machine, MemberPhase::synced, false};
  cluster.must(Tick{});
  CHECK(cluster.guest().state == RecoveryState::booting);
  cluster.state().view.voters[n1].inventory_done = true;
  cluster.must(Tick{});
  CHECK(cluster.guest().state == RecoveryState::healthy);
}

TEST_CASE("recovery: a failover that began at level 3 ends when its VMs run, and claims no more") {
  LostNode cluster(3);
  cluster.state().feature_level = GENERATE(3U, 4U);
  cluster.must(Tick{});
  CHECK(report_recoveries(cluster.state(), {}).at(cluster.web).state == RecoveryState::down);
  boot(cluster, "n2");
  CHECK(cluster.result() == notice::failover_finished);
  answer(cluster, n2);
  CHECK(cluster.guest() == GuestRecovery{});
  CHECK(report_recoveries(cluster.state(), {}).at(cluster.web).state == RecoveryState::unrecorded);
}

TEST_CASE("recovery: a phase that has no VM left names those of the plan") {
  Arrival sites(SiteTestOutcome::aborted);
  ClusterState state = sites.south.state();
  state.sites.plans.at("shop").operation->phase = SitePhase::activating;
  REQUIRE(pending_members(state, "shop").empty());
  CHECK(operation_progress(state, "shop") ==
        notice::progress_site_activating(abbreviated_list(std::vector<std::string>{"web"})));
}

TEST_CASE("recovery: a site failover waits for an agent that has never replied at this site") {
  Arrival sites(SiteTestOutcome::aborted);
  PlanSite& south = sites.south;
  REQUIRE(south.plan().operation);
  CHECK(operation_progress(south.state(), "shop") == notice::progress_site_booting);
  CHECK(awaits_first_reply(south.state(), south.web, south.now()));
  CHECK(plan_sites(south.state(), south.now()).next == south.now() + kGrace);
  const bool replies = GENERATE(true, false);
  south.wait(replies ? Duration(9000) : kGrace);
  if (replies) answer(south, n1);
  south.advance();
  CHECK_FALSE(south.plan().operation);
  CHECK_FALSE(south.plan().last.value().failure);
  CHECK_FALSE(awaits_first_reply(south.state(), south.web, south.now()));
  CHECK(sites.report().state == (replies ? RecoveryState::healthy : RecoveryState::unchecked));
  CHECK(sites.report().healthy_after == (replies ? std::optional(Duration(9000)) : std::nullopt));
}

TEST_CASE("recovery: a site failover fails without the agent that has passed the plan's test") {
  Arrival sites(SiteTestOutcome::passed);
  sites.south.wait(kGrace);
  sites.south.advance();
  CHECK(sites.south.plan().last.value().failure == notice::plan_guests_silent);
  CHECK(sites.report().state == RecoveryState::not_healthy);
  answer(sites.south, n1);
  CHECK(sites.report().state == RecoveryState::healthy);
  CHECK(sites.south.events(EventKind::vm_healthy).back().notice == notice::plan_late_answer);
}

}  // namespace guest_recovery_test
