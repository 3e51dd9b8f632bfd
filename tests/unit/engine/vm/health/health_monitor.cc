#include "clusterd/engine/vm/health/health_monitor.h"

#include "clusterd/engine/vm/health/io_errors.h"
#include "clusterd/notices/health.h"
#include "tests/support/component_bench.h"

namespace health_monitor_test {

using namespace clusterd;
using namespace clusterd::test;
using namespace std::chrono_literals;

namespace {

struct HealthBench : ComponentBench {
  DomainCache domains;
  HealthMonitor monitor{domains};

  HealthBench() {
    HealthPolicy policy;
    policy.guest_agent.emplace().failure_threshold = 1;
    cluster.declaration("web").policy.health = policy;
  }
  bool reconcile(bool stop_has_begun = false) {
    const auto has_begun = [=](const OpId&) { return stop_has_begun; };
    return !monitor.reconcile(*this, VmScope(web), has_begun).empty();
  }
};

}  // namespace

TEST_CASE_METHOD(HealthBench, "health monitor: the probe exclusions precede the first watch") {
  observe(domains, DomainState::running);
  reconcile();
  REQUIRE(effects().size() == 2);
  CHECK(std::holds_alternative<ExcludeFromProbes>(effects()[0]));
  CHECK(std::holds_alternative<WatchGuest>(effects()[1]));
}

TEST_CASE_METHOD(HealthBench, "health monitor: a guest can recover until its stop begins") {
  observe(domains, DomainState::running);
  reconcile();
  const auto check = [&](CheckOutcome outcome) {
    monitor.on(*this, GuestChecked{web, only<WatchGuest>().watch, kAgentCheck, outcome});
    CHECK(reconcile());
  };
  check(CheckOutcome::passed);
  check(CheckOutcome::failed);
  open_operation(VmOpKind::stop, Cause::unhealthy);
  CHECK_FALSE(monitor.recovery(web, Cause::unhealthy));
  check(CheckOutcome::passed);
  CHECK(monitor.recovery(web, Cause::unhealthy) == notice::guest_recovered_before_stop);
  CHECK(none<UnwatchGuest>());
  reconcile(true);
  CHECK(only<UnwatchGuest>().vm == web);
}

TEST_CASE_METHOD(HealthBench,
                 "health monitor: a paused guest is resumed only while the node may act") {
  observe(domains, DomainState::paused_io_error);
  reconcile();
  next_step(kFirstResumeDelay);
  SECTION("the lease has expired") {
    is_lease_expired = true;
  }
  SECTION("quorum is lost") {
    membership.quorum.quorate = false;
  }
  reconcile();
  CHECK(none<ResumeGuest>());
  is_lease_expired = false;
  membership.quorum.quorate = true;
  reconcile();
  CHECK(only<ResumeGuest>().vm == web);
}

TEST_CASE_METHOD(HealthBench, "health monitor: the default check needs an agent, and is private") {
  cluster.declaration("web").policy.health.reset();
  observe(domains, DomainState::running);
  ObservedState& held = web_state().holders.begin()->second;
  held.had_agent = false;
  reconcile();
  CHECK(none<WatchGuest>());
  held.had_agent = true;
  reconcile();
  CHECK(only<TrackGuestAddresses>().watch == only<WatchGuest>().watch);
  CHECK(monitor.find_watch(web) == nullptr);
}

TEST_CASE_METHOD(HealthBench, "guest exchange: only changes are sent, and at a limited rate") {
  GuestExchange exchange;
  const auto report = [&](const std::string& address, Duration after) {
    next_step(after);
    exchange.set(web, {Generation(1), {address}, {}, Health::healthy});
    exchange.reconcile(*this);
  };
  const auto deliver = [&] {
    const ShareGuests sent = only<ShareGuests>();
    exchange.on(*this, self().node, Message{epoch(), self().incarnation, {}, sent}, sent);
    return exchange.received().at(self().node)->guests.at(web).addresses.at(0);
  };
  report("192.0.2.1", 0s);
  CHECK(deliver() == "192.0.2.1");
  for (int i = 2; i < 100; ++i) {
    report("192.0.2." + std::to_string(i), 10ms);
    CHECK(none<ShareGuests>());
  }
  report("192.0.2.99", kGuestShareInterval);
  CHECK_FALSE(only<ShareGuests>().complete);
  report("192.0.2.99", kGuestShareInterval);  // the previous message was lost
  CHECK(deliver() == "192.0.2.99");
  report("192.0.2.99", 1h);
  CHECK(none<ShareGuests>());
}

}  // namespace health_monitor_test
