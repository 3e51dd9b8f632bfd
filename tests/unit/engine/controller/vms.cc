// The inventory, VM operations and guest health, tested with three complete controllers.
#include "clusterd/notices/requests.h"
#include "tests/unit/engine/controller/bench.h"

namespace vms_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

ClusterBuilder with_repair() {
  ClusterBuilder cluster = three_nodes();
  HealthPolicy& policy = cluster.declaration("web").policy.health.emplace();
  policy.guest_agent = GuestAgentCheck{.failure_threshold = 1};
  policy.repair = {"/bin/repair"};
  return cluster;
}

struct WatchedGuest : ControllerBench {
  WatchedGuest() : ControllerBench(with_repair()) { check(CheckOutcome::passed); }
  std::uint64_t watch() { return last<WatchGuest>(n2).watch; }
  void check(CheckOutcome outcome) { post(n2, GuestChecked{kWeb, watch(), kAgentCheck, outcome}); }
  Health health() { return web().holders.at(host(n2)).health; }
};

ApplyConfiguration declaring_web(const VmDeclaration& vm) {
  ApplyConfiguration change;
  change.upsert.vms["web"] = vm;
  return change;
}

}  // namespace

TEST_CASE_METHOD(ControllerBench,
                 "controller: new VMs are listed together, or queried if the listing fails") {
  ApplyConfiguration change;
  for (const std::uint32_t number : {7U, 8U}) {
    VmDeclaration& vm = change.upsert.vms["vm" + std::to_string(number)];
    vm = state().config.vms.at("web");
    vm.domain.uuid = VmId{numbered_uuid(3, number)};
  }
  nodes[n3].effects.clear();
  nodes[n3].libvirt_hangs = true;
  apply(change);
  CHECK(count<QueryDomain>(n3) == 0);
  nodes[n3].libvirt_hangs = false;
  post(n3, DomainsListed{last<ListDomains>(n3).query_id, false, {}, {}});
  CHECK(count<ListDomains>(n3) == 1);
  for (const auto& [id, vm] : state().vms) CHECK(vm.awaiting.empty());
}

TEST_CASE_METHOD(ControllerBench, "controller: the first result of an operation is final") {
  const ControlReply& reply = request(VmCommand{"web", VmCommandKind::stop});
  nodes[n2].busy = true;
  finish<DispatchStop>(n2, Outcome::done, DomainState::absent);
  finish<DispatchStop>(n2, Outcome::unknown, DomainState::absent);
  nodes[n2].busy = false;
  settle();
  finish<DispatchStop>(n2, Outcome::unknown, DomainState::absent);
  CHECK(reply.notices == Notices{notice::reply_vm_stopped("web")});
  CHECK(count<VmOperationResult>(n2) == 1);
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: a result found during a partition is reported afterwards") {
  const ControlReply& reply = request(VmCommand{"web", VmCommandKind::stop});
  form({n2});
  finish<DispatchStop>(n2, Outcome::unknown, DomainState::absent);
  CHECK(count<VmOperationResult>(n2) == 0);
  form({n1, n2, n3});
  CHECK(reply.notices == Notices{notice::reply_vm_stopped("web")});
}

TEST_CASE("controller: an absence older than the last intent is queried again (R7)") {
  ControllerBench bench;
  bench.nodes[n2].libvirt_hangs = true;
  bench.set_domain(n2, DomainState::absent);
  const QueryDomain old = bench.last<QueryDomain>(n2);
  bench.set_domain(n3, DomainState::running);  // a second holder, which is stopped
  bench.multicast(n1, StopVm{kWeb, bench.web().generation, bench.host(n3)});
  REQUIRE(bench.count<DispatchStop>(n3) == 1);
  bench.nodes[n2].libvirt_hangs = false;
  bench.post(n2, DomainQueried{kWeb, old.query_id, DomainObservation{kWeb, DomainState::absent}});
  CHECK(bench.last<ReportVm>(n2).generation == bench.web().generation);
  CHECK_FALSE(bench.web().holders.contains(bench.host(n2)));
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: undeclared domains are reported in their current state") {
  const auto& undeclared = state().nodes.at(n2).facts.undeclared;
  nodes[n2].domains[kUndeclared] = DomainState::running;
  step(n2, DomainChanged{kUndeclared});
  set_domain(n2, DomainState::absent, StopCause::none,
             kUndeclared);  // before the first query is answered
  CHECK(undeclared.empty());

  for (std::uint64_t n = 1; n <= kUndeclaredLimit + 1; ++n) {
    const VmId vm{numbered_uuid(9, n)};
    nodes[n2].domains[vm] = DomainState::running;
    step(n2, DomainChanged{vm});
  }
  settle();
  CHECK(undeclared.size() == kUndeclaredLimit);
  nodes[n2].libvirt_hangs = true;
  post(n2, DomainChanged{kUndeclared});
  const DomainObservation renamed{
      kUndeclared, DomainState::running, false, {}, UndeclaredDomain{"renamed"}};
  post(n2, DomainQueried{kUndeclared, last<QueryDomain>(n2).query_id, renamed});
  CHECK(undeclared.at(kUndeclared).name == "renamed");
}

TEST_CASE_METHOD(ControllerBench, "controller: an unrequested listing releases no VM") {
  const DomainsListed old{last<ListDomains>(n2).query_id, true};
  post(n2, old);
  nodes[n2].libvirt_hangs = true;
  post(n2, HypervisorConnection{true, ""});
  post(n2, old);
  CHECK(web().holders.contains(host(n2)));
  CHECK_FALSE(web().operation);
}

TEST_CASE_METHOD(WatchedGuest, "controller: a guest is repaired again after ten healthy minutes") {
  const bool cooled_down = GENERATE(false, true);
  check(CheckOutcome::failed);
  post(n2, GuestRepaired{kWeb, watch(), true});
  check(CheckOutcome::passed);
  wait(cooled_down ? 11min : 9min);
  check(CheckOutcome::failed);
  CHECK(count<RepairGuest>(n2) == (cooled_down ? 2 : 1));
  CHECK(health() == (cooled_down ? Health::suspect : Health::unhealthy));
}

TEST_CASE_METHOD(WatchedGuest, "controller: no guest is repaired while the node may not act") {
  SECTION("disarmed") {
    request(ClusterCommand{ClusterCommandKind::disarm});
  }
  SECTION("without quorum") {
    post(n2, QuorumChanged{quorum(false)});
  }
  check(CheckOutcome::failed);
  CHECK(health() == Health::unhealthy);
  CHECK(count<RepairGuest>(n2) == 0);
}

TEST_CASE_METHOD(WatchedGuest,
                 "controller: a VM that is unmanaged in time is not stopped for bad health") {
  check(CheckOutcome::failed);
  post(n2, GuestRepaired{kWeb, watch(), false});
  nodes[n3].busy = true;
  check(CheckOutcome::failed);
  wait(1s);
  REQUIRE(web().operation);
  request(VmCommand{"web", VmCommandKind::unmanage});
  nodes[n3].busy = false;
  settle();
  CHECK_FALSE(web().operation);
  CHECK(count<DispatchStop>(n2) == 0);
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: a guest that also runs on another node is never resumed") {
  VmDeclaration changed = state().config.vms.at("web");
  changed.policy.on_io_error = OnIoError::relocate;
  apply(declaring_web(changed));
  set_domain(n2, DomainState::paused_io_error);
  multicast(n1, Tick{});  // so that no Ack of n2 is outstanding while it is busy
  nodes[n2].busy = true;
  wait(31s);
  REQUIRE(web().operation);
  set_domain(n3, DomainState::running);
  nodes[n2].busy = false;
  wait(3s);
  CHECK(count<ResumeGuest>(n2) == 0);
  CHECK(count<DispatchStop>(n2) == 1);
}

TEST_CASE_METHOD(WatchedGuest, "controller: only the result of the current repair counts") {
  post(n2, GuestRepaired{kWeb, watch(), true});
  check(CheckOutcome::failed);
  CHECK(count<RepairGuest>(n2) == 1);
  post(n2, GuestRepaired{kWeb, watch() - 1, true});
  CHECK(health() == Health::suspect);
}

TEST_CASE_METHOD(WatchedGuest, "controller: a deleted VM is no longer watched") {
  nodes[n2].busy = true;
  nodes[n2].libvirt_hangs = true;
  post(n2, DomainChanged{kWeb});
  post(n2, DomainQueried{kWeb, last<QueryDomain>(n2).query_id, std::nullopt});
  multicast(n2, ReportVm{kWeb, web().generation, DomainState::absent, StopCause::guest_shutdown});
  apply({.deletions = {{ConfigSection::vms, "web"}}, .confirmed_removals = {"vms.web"}});
  REQUIRE(state(n2).vms.empty());
  nodes[n2].busy = false;
  nodes[n2].effects.clear();
  wait(2s);
  CHECK(count<UnwatchGuest>(n2) == 1);
  CHECK(count<QueryDomain>(n2) == 0);
  post(n2, GuestChecked{kWeb, 1, kAgentCheck, CheckOutcome::failed});
  post(n2, GuestRepaired{kWeb, 1, false});
  post(n2, GuestResumed{kWeb});
  CHECK(count<ReportVm>(n2) == 0);
}

TEST_CASE_METHOD(WatchedGuest, "controller: a check result from before a reboot is ignored") {
  const std::uint64_t before = watch();
  post(n2, GuestRebooted{kWeb});
  post(n2, GuestChecked{kWeb, before, kAgentCheck, CheckOutcome::passed});
  CHECK(health() == Health::booting);
}

TEST_CASE_METHOD(ControllerBench,
                 "controller: a much later I/O error restarts the resume back-off") {
  for (const std::size_t before : {0U, 1U}) {
    set_domain(n2, DomainState::paused_io_error);
    wait(4s);
    CHECK(count<ResumeGuest>(n2) == before);
    wait(2s);
    CHECK(count<ResumeGuest>(n2) == before + 1);
    set_domain(n2, DomainState::running);
    post(n2, GuestResumed{kWeb});
    wait(120s);
  }
}

TEST_CASE_METHOD(WatchedGuest, "controller: changing a check discards its earlier success") {
  VmDeclaration changed = state().config.vms.at("web");
  changed.policy.health->probes = {Probe{.name = "app", .port = 80, .failure_threshold = 1}};
  apply(declaring_web(changed));
  post(n2, GuestChecked{kWeb, watch(), "app", CheckOutcome::passed});
  REQUIRE(web().holders.at(host(n2)).passed_checks.contains("app"));
  changed.policy.health->probes[0].port = 81;
  apply(declaring_web(changed));
  CHECK(web().holders.at(host(n2)).passed_checks == std::set<std::string>{kAgentCheck});
}

}  // namespace vms_test
