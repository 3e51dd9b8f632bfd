#include "clusterd/engine/vm/lifecycle/vm_reporter.h"

#include "tests/support/component_bench.h"

namespace vm_reporter_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

struct ReporterBench : ComponentBench {
  DomainCache domains;
  HealthMonitor health{domains};
  FirmwareTracker firmware;
  VmReporter reporter{domains, health, firmware};
};

}  // namespace

TEST_CASE_METHOD(ReporterBench, "VM reporter: a report is repeated until the log agrees (R7)") {
  observe(domains, DomainState::paused);
  for (int attempt = 0; attempt < 2; ++attempt) {
    reporter.reconcile(*this);
    CHECK(only<ReportVm>().state == DomainState::paused);
    next_step(kProposalTimeout);
  }
  web_state().holders.at(self_boot()) = ObservedState{DomainState::paused};
  reporter.reconcile(*this);
  CHECK(none<ReportVm>());
}

TEST_CASE_METHOD(ReporterBench, "VM reporter: an absence is not reported during a local start") {
  open_operation(VmOpKind::start);
  observe(domains, DomainState::absent);
  reporter.reconcile(*this);
  CHECK(none<ReportVm>());
  web_state().operation.reset();
  reporter.on_changed(VmScope(web));
  reporter.reconcile(*this);
  CHECK(only<ReportVm>().state == DomainState::absent);
}

TEST_CASE_METHOD(ReporterBench,
                 "VM reporter: InventoryDone follows the reports of a listing (R10)") {
  cluster.state().view.voters.at(n1).inventory_done = false;
  domains.on(*this, HypervisorConnection{true});
  domains.reconcile(*this);
  reporter.reconcile(*this);
  CHECK(none<InventoryDone>());
  domains.on(*this, DomainsListed{only<ListDomains>().query_id, true});
  reporter.mark_dirty();
  reporter.reconcile(*this);
  CHECK(only<ReportVm>().state == DomainState::absent);
  CHECK(std::holds_alternative<InventoryDone>(std::get<Multicast>(effects().back()).message.body));
}

TEST_CASE_METHOD(ReporterBench, "VM reporter: one entry reports the absence of all new VMs") {
  const VmId a{numbered_uuid(9, 1)};
  const VmId b{numbered_uuid(9, 2)};
  const VmId c{numbered_uuid(9, 3)};
  for (const VmId& id : {a, b, c}) cluster.state().vms[id].awaiting = {n1, n2};
  domains.on(*this, HypervisorConnection{true});
  domains.reconcile(*this);
  const std::vector<DomainObservation> running{{web, DomainState::running},
                                               {c, DomainState::running}};
  domains.on(*this, DomainsListed{only<ListDomains>().query_id, true, running});
  reporter.reconcile(*this);
  CHECK(only<ReportAbsent>().vms == std::set{a, b});

  cluster.must(only<ReportAbsent>(), n1);
  CHECK(state().vms.at(a).awaiting == IdSet<NodeId>{n2});
  CHECK(state().vms.at(c).awaiting.contains(n1));
  cluster.must(ReportAbsent{{web}}, n1);
  CHECK(web_state().holders.contains(self_boot()));
}

TEST_CASE_METHOD(ReporterBench, "device tracker: an absence waits for the last change (R31)") {
  domains.query(*this, web);
  DomainQueried reply = reply_to<QueryDomain>(DomainState::absent);
  reply.found->devices = {{{"disk/vda", {{.source = "/san/overlay"}}}}, true};
  domains.on(*this, reply);
  reporter.reconcile(*this);
  CHECK(none<ReportVm>());
  cluster.must(only<ReportDevices>(), n1);
  proposal_delivered(only<ReportDevices>());
  next_step();
  reporter.mark_dirty();
  reporter.reconcile(*this);
  CHECK(only<ReportVm>().state == DomainState::absent);
  CHECK(only<KeepDevices>().stopped);
}

TEST_CASE_METHOD(ReporterBench, "departure tracker: a record stays until its hold is durable") {
  domains.query(*this, web);
  DomainQueried reply = reply_to<QueryDomain>(DomainState::absent);
  reply.found->external = ExternalMigration::departed;
  domains.on(*this, reply);
  reporter.reconcile(*this);
  CHECK(none<UpdateDeparture>());
  cluster.must(only<ReportVm>(), n1);
  all_durable = false;
  next_step();
  reporter.on_changed(VmScope(web));
  reporter.reconcile(*this);
  CHECK(none<UpdateDeparture>());
  all_durable = true;
  reporter.reconcile(*this);
  CHECK(only<UpdateDeparture>().action == DepartureAction::forget);
}

TEST_CASE_METHOD(ReporterBench, "departure tracker: a release is reported after a new query") {
  web_state().holders.clear();
  web_state().hold = Hold{HoldCause::saved, n1, cluster_now()};
  observe(domains, DomainState::absent);
  reporter.reconcile(*this);
  CHECK(only<UpdateDeparture>().action == DepartureAction::permit_resume);
  cluster.must(VmCommandEntry{web, VmCommandKind::release});
  next_step();
  reporter.on_changed(VmScope(web));
  reporter.reconcile(*this);
  CHECK(only<UpdateDeparture>().action == DepartureAction::revoke_resume);
  CHECK(none<ReportAbsent>());
  domains.on(*this, reply_to<QueryDomain>(DomainState::absent));
  reporter.mark_dirty();
  reporter.reconcile(*this);
  CHECK(only<ReportAbsent>().vms.contains(web));
}

TEST_CASE_METHOD(ReporterBench, "VM reporter: an unusable libvirt is reported before any listing") {
  cluster.state().view.voters.at(n1).inventory_done = false;
  domains.on(*this, HypervisorConnection{false, "refused"});
  reporter.reconcile(*this);
  cluster.must(only<InventoryDone>(), n1);
  CHECK_FALSE(state().nodes.at(n1).facts.problem.empty());
  CHECK_FALSE(state().view.voters.at(n1).inventory_done);
  next_step(kProposalTimeout);
  reporter.reconcile(*this);
  CHECK(none<InventoryDone>());
}

}  // namespace vm_reporter_test
