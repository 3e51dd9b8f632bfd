#include "clusterd/engine/vm/vm_reporter.h"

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
  reporter.on_vm_changed(*this, web);
  reporter.reconcile(*this);
  CHECK(only<ReportVm>().state == DomainState::absent);
}

TEST_CASE_METHOD(ReporterBench,
                 "VM reporter: InventoryDone follows the reports of a listing (R10)") {
  cluster.state().view.members.at(n1).inventory_done = false;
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

TEST_CASE_METHOD(ReporterBench, "device tracker: an absence waits for the last change (R31)") {
  domains.query(*this, web);
  DomainQueried reply = reply_to<QueryDomain>(DomainState::absent);
  reply.found->devices = {{{"disk/vda", {{.source = "/san/overlay"}}}}, true};
  domains.on(*this, reply);
  reporter.reconcile(*this);
  CHECK(none<ReportVm>());
  cluster.must(only<ReportDevices>(), n1);
  next_step();
  reporter.mark_dirty();
  reporter.reconcile(*this);
  CHECK(only<ReportVm>().state == DomainState::absent);
  CHECK(only<KeepDevices>().stopped);
}

}  // namespace vm_reporter_test
