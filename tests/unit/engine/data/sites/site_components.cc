#include "clusterd/engine/data/sites/receiving_node.h"
#include "clusterd/engine/data/sites/replication_executor.h"
#include "clusterd/engine/data/sites/site_messenger.h"
#include "clusterd/notices/site_status.h"
#include "clusterd/notices/vm.h"
#include "tests/support/catch.h"
#include "tests/support/component_bench.h"
#include "tests/support/two_sites.h"

namespace site_components_test {

using namespace clusterd;
using namespace clusterd::test;

// The daemon of n1 at one of the sites.
struct Daemon : FakeContext {
  SiteMessenger messenger;
  ReplicationExecutor executor;

  explicit Daemon(PlanSite& site)
      : FakeContext(site.state(), {n1, {}, site.host("n1").boot, Incarnation(1)}) {}

  void step(Duration elapsed = Duration(0)) {
    next_step(elapsed);
    forget_proposals();
    executor.reconcile(*this, false);
    messenger.reconcile(*this);
  }
};

TEST_CASE_METHOD(TwoSites, "site messenger: a view is published only while it is durable") {
  Daemon daemon(south);
  daemon.all_durable = false;
  daemon.step();
  CHECK(daemon.none<PublishSiteView>());
  CHECK(daemon.none<Tick>());
  daemon.step(kSiteExchangeInterval);
  CHECK_FALSE(daemon.none<Tick>());
  daemon.all_durable = true;
  daemon.step();
  CHECK(daemon.only<PublishSiteView>().view == south.message());
  south.must(Tick{});
  daemon.step();
  CHECK(daemon.none<PublishSiteView>());
  daemon.membership.quorum.quorate = false;
  daemon.step();
  CHECK_FALSE(daemon.only<PublishSiteView>().view);
}

TEST_CASE_METHOD(TwoSites, "site messenger: only changes of the contact are logged") {
  Daemon daemon(south);
  daemon.step();
  daemon.messenger.on(daemon, SiteContacted{"north", north.message()});
  daemon.step();
  CHECK(daemon.none<ReportSiteContact>());
  daemon.step(kSiteContactTimeout);
  south.must(daemon.only<ReportSiteSilent>(), n1);
  CHECK_FALSE(site_reachable(south.state(), "north"));
  daemon.step(kSiteContactTimeout);
  CHECK(daemon.none<ReportSiteSilent>());
}

TEST_CASE_METHOD(TwoSites, "site messenger: an undecodable message is a contact and an alarm") {
  Daemon daemon(south);
  daemon.step();
  daemon.step(kSiteContactTimeout / 2);
  daemon.messenger.on(daemon, SiteContacted{"north", std::nullopt, "another protocol"});
  daemon.messenger.on(daemon, SiteContacted{"north", std::nullopt});
  daemon.step(kSiteContactTimeout / 2);
  CHECK(daemon.none<ReportSiteSilent>());
  CHECK(daemon.messenger.alarms() ==
        std::vector{notice::alarm_site_incompatible("north", "another protocol")});
  SECTION("a view ends the alarm") {
    daemon.messenger.on(daemon, SiteContacted{"north", north.message()});
  }
  SECTION("the end of the contact ends the alarm") {
    daemon.step(kSiteContactTimeout);
  }
  CHECK(daemon.messenger.alarms().empty());
}

TEST_CASE_METHOD(TwoSites, "replication executor: a migration waits for the end of a capture") {
  Daemon daemon(north);
  daemon.step();
  CHECK(daemon.only<ConfigureReplication>().sent.at("shop").vms.at(north.web).active);
  daemon.executor.on(daemon, ReplicationConfigured{1});
  north.must(MigrateVm{north.web, north.vm_state("web").generation, north.host("n1"),
                       north.host("n2"), Cause::maintenance});
  daemon.step();
  const auto request = daemon.only<ConfigureReplication>();
  CHECK(request.sent.empty());
  CHECK(daemon.executor.delays(daemon, north.web, VmOpKind::migrate));
  CHECK_FALSE(daemon.executor.delays(daemon, north.web, VmOpKind::stop));
  daemon.executor.on(daemon, ReplicationConfigured{request.revision});
  CHECK_FALSE(daemon.executor.delays(daemon, north.web, VmOpKind::migrate));
}

TEST_CASE_METHOD(TwoSites, "replication executor: the role is durable before and after writing") {
  Daemon daemon(south);
  daemon.all_durable = false;
  daemon.step();
  CHECK(daemon.only<ConfigureReplication>().kept.empty());
  daemon.all_durable = true;
  daemon.step();
  const KeptVm kept = daemon.only<ConfigureReplication>().kept.at("shop").vms.at(south.web);
  CHECK(kept.receives);
  CHECK(kept.has_point);
  south.node_state("n1").maintenance = true;
  south.must(Tick{});
  daemon.step();
  const auto request = daemon.only<ConfigureReplication>();
  CHECK(request.kept.empty());
  CHECK(daemon.none<ChangeReceivingNode>());
  south.node_state("n1").maintenance = false;
  south.must(Tick{});
  daemon.executor.on(daemon, ReplicationConfigured{request.revision});
  daemon.step();
  CHECK_FALSE(daemon.only<ChangeReceivingNode>().keeps);
  CHECK(daemon.none<ConfigureReplication>());
}

TEST_CASE_METHOD(TwoSites, "replication executor: a boot takes the role only after an inventory") {
  south.state().view.voters.at(n1).inventory_done = false;
  CHECK(choose_receiving_nodes(south.state()).at("shop") == n1);  // only its daemon has restarted
  south.must(ChangeReceivingNode{"shop", false}, n1);
  CHECK(choose_receiving_nodes(south.state()).at("shop") == n2);
  CHECK(south.deliver(ChangeReceivingNode{"shop", true}, n1).rejection ==
        notice::inventory_incomplete);
}

TEST_CASE_METHOD(TwoSites, "replication executor: a point counts only after the configuration") {
  south.state().sites.plans.at("shop").vms.at(south.web).has_point = false;
  Daemon daemon(south);
  daemon.step();
  const std::uint64_t revision = daemon.only<ConfigureReplication>().revision;
  const VmReplication former_journal{south.plan().generation, ClusterTime{}};
  daemon.executor.on(daemon, ReplicationObserved{south.web, former_journal});
  daemon.step();
  CHECK(daemon.none<ReportPoints>());
  daemon.executor.on(daemon, ReplicationConfigured{revision});
  daemon.step();
  CHECK(daemon.only<ReportPoints>().has_point.at(south.web));
}

TEST_CASE_METHOD(TwoSites, "replication executor: a new daemon reports that no plan is left") {
  south.state().config.recovery_plans.clear();
  south.state().sites.plans.clear();
  Daemon daemon(south);
  daemon.step();
  CHECK(daemon.only<ConfigureReplication>().members.value().empty());
}

TEST_CASE_METHOD(TwoSites, "replication executor: a failing task is retried and logged once") {
  south.lose_contact();
  south.must(south.order(SiteOpKind::failover));
  Daemon daemon(south);
  daemon.step();
  CHECK_FALSE(daemon.only<ConfigureReplication>().kept.at("shop").vms.at(south.web).receives);
  daemon.executor.on(daemon, ReplicationTaskEnded{daemon.only<RunReplicationTask>().task, "EIO"});
  daemon.step();
  south.must(daemon.only<ReportSiteTask>(), n1);
  daemon.step(kSiteTaskRetry);
  daemon.executor.on(daemon, ReplicationTaskEnded{daemon.only<RunReplicationTask>().task, "EIO"});
  daemon.step();
  CHECK(daemon.none<ReportSiteTask>());
  daemon.step(kSiteTaskRetry);
  daemon.executor.on(daemon, ReplicationTaskEnded{daemon.only<RunReplicationTask>().task});
  daemon.step();
  south.must(daemon.only<ReportSiteTask>(), n1);
  CHECK(south.disks() == DiskRole::live);
}

}  // namespace site_components_test
