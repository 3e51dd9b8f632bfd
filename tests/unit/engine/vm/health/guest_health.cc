#include "clusterd/engine/vm/health/guest_health.h"

#include "clusterd/engine/kernel/guest_evidence.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/notices/health.h"
#include "tests/support/catch.h"
#include "tests/support/notices.h"

namespace guest_health_test {

using namespace clusterd;

namespace {

constexpr Instant kStart{Duration(1000000)};
const Notice kAgent = notice::check_guest_agent();
const Notice kWebProbe = notice::check_probe("web");

struct Guest {
  GuestWatch watch;
  Instant now = kStart;

  Guest() {
    watch.number = 1;
    watch.since = kStart;
    watch.policy.boot_grace = Duration(60000);
    watch.policy.guest_agent.emplace();
    Probe web;
    web.name = "web";
    web.port = 80;
    web.failure_threshold = 2;
    watch.policy.probes = {web};
  }
  void returns(const std::string& check, CheckOutcome outcome, int times = 1) {
    for (int i = 0; i < times; ++i) {
      record_check(watch, {VmId{}, 1, check, outcome, outcome == CheckOutcome::failed ? "no" : ""});
    }
  }
  Health health() { return evaluate_health(watch, now).status.health; }
  std::optional<Notice> reason() { return evaluate_health(watch, now).status.reason; }
  // Lets time pass, and samples the disks afterwards.
  void disks_show(std::optional<std::uint64_t> requests, Duration after) {
    now += after;
    record_disks(watch, {VmId{}, 1, requests}, now);
  }
  void idle_for_a_minute() {
    disks_show(5, Duration(0));
    disks_show(5, Duration(60000));
  }
  void up() {
    returns(kAgentCheck, CheckOutcome::passed);
    returns("web", CheckOutcome::passed);
  }
};

}  // namespace

TEST_CASE("health: a guest is booting until all its checks have passed or boot_grace expires") {
  Guest guest;
  CHECK(guest.health() == Health::booting);
  CHECK(guest.reason() == notice::check_not_yet_passed(kAgent));
  CHECK(evaluate_health(guest.watch, guest.now).next == kStart + Duration(60000));
  guest.returns(kAgentCheck, CheckOutcome::failed, 20);
  CHECK(guest.health() == Health::booting);
  guest.returns(kAgentCheck, CheckOutcome::passed);
  CHECK(guest.health() == Health::booting);
  CHECK(guest.reason() == notice::check_not_yet_passed(kWebProbe));
  guest.returns("web", CheckOutcome::passed);
  CHECK(guest.health() == Health::healthy);
  CHECK_FALSE(guest.reason());
  CHECK_FALSE(evaluate_health(guest.watch, guest.now).next.has_value());
}

TEST_CASE("health: a check that has never passed is ignored unless it is required") {
  Guest guest;
  guest.now = kStart + Duration(60000);
  guest.returns("web", CheckOutcome::failed, 50);
  CHECK(guest.health() == Health::none);
  guest.returns(kAgentCheck, CheckOutcome::passed);
  CHECK(guest.health() == Health::healthy);
  CHECK(guest.reason() == notice::check_never_passed(kWebProbe, ""));
  guest.watch.policy.probes[0].required = true;
  guest.idle_for_a_minute();
  CHECK(guest.health() == Health::unhealthy);
  CHECK(guest.reason() == notice::check_never_passed(kWebProbe, "no"));
  guest.now = kStart + Duration(59999);
  CHECK(guest.health() == Health::booting);
}

TEST_CASE("health: a guest without a proven check is unhealthy only while its disks are idle") {
  Guest guest;
  guest.watch.proven.probes = {probe_digest(guest.watch.policy, guest.watch.policy.probes[0])};
  guest.returns(kAgentCheck, CheckOutcome::passed);
  guest.returns("web", CheckOutcome::failed, 2);
  guest.disks_show(1, Duration(60000));
  guest.disks_show(1, Duration(59999));
  CHECK(guest.health() == Health::booting);
  guest.disks_show(1, Duration(1));
  REQUIRE(guest.health() == Health::unhealthy);
  SECTION("a request ends that") {
    guest.disks_show(2, Duration(1));
    CHECK(guest.health() == Health::booting);
  }
  SECTION("counters that cannot be read are not idle") {
    guest.disks_show(std::nullopt, Duration(1));
    guest.disks_show(std::nullopt, Duration(600000));
    CHECK(guest.health() == Health::booting);
  }
  SECTION("it keeps running after its last restart") {
    guest.watch.restarts_exhausted = true;
    CHECK(guest.health() == Health::booting);
  }
  SECTION("a probe that lacks the agent was not run") {
    record_check(guest.watch, {VmId{}, 1, "web", CheckOutcome::failed, "no address", true});
    CHECK(guest.health() == Health::unknown);
  }
  SECTION("the proof survives a change of the timing, but not one of the target") {
    guest.watch.policy.probes[0].interval *= 2;
    CHECK(guest.health() == Health::unhealthy);
    guest.watch.policy.probes[0].port = 8080;
    CHECK(guest.reason() == notice::check_never_passed(kWebProbe, ""));
    CHECK(guest.health() != Health::unhealthy);
  }
}

TEST_CASE("health: a guest without its proven agent is not restarted while it uses the network") {
  Guest guest;
  guest.watch.proven.agent = true;
  guest.returns(kAgentCheck, CheckOutcome::busy, 10);
  guest.idle_for_a_minute();
  CHECK(guest.health() == Health::booting);
  guest.returns(kAgentCheck, CheckOutcome::failed, 3);
  CHECK(guest.health() == Health::unhealthy);
}

TEST_CASE("health: only a success in this watch is a proof") {
  Guest guest;
  guest.watch.checks["web"].has_passed = true;
  guest.returns(kAgentCheck, CheckOutcome::passed);
  CHECK(current_proof(guest.watch) == GuestProof{true, {}});
  guest.returns("web", CheckOutcome::passed);
  CHECK(current_proof(guest.watch).probes.size() == 1);
}

TEST_CASE("health: a guest is unhealthy exactly when a check reaches its failure threshold") {
  Guest guest;
  guest.up();
  guest.returns(kAgentCheck, CheckOutcome::failed, 2);
  CHECK(guest.health() == Health::suspect);
  CHECK(guest.reason() == notice::check_failed(kAgent, 2, "no"));
  guest.returns(kAgentCheck, CheckOutcome::passed);
  CHECK(guest.health() == Health::healthy);
  guest.returns(kAgentCheck, CheckOutcome::failed, 3);
  CHECK(guest.health() == Health::unhealthy);
  guest.returns("web", CheckOutcome::failed);
  CHECK(guest.reason() == notice::check_failed(kAgent, 3, "no"));
  guest.returns(kAgentCheck, CheckOutcome::passed);
  CHECK(guest.health() == Health::suspect);
  CHECK(guest.reason() == notice::check_failed(kWebProbe, 1, "no"));
}

TEST_CASE("health: a guest that does I/O while its agent is unresponsive is only degraded") {
  Guest guest;
  guest.up();
  guest.returns(kAgentCheck, CheckOutcome::failed);
  guest.returns(kAgentCheck, CheckOutcome::busy, 100);
  CHECK(guest.health() == Health::degraded);
  guest.returns("web", CheckOutcome::failed, 2);
  CHECK(guest.health() == Health::unhealthy);
  guest.returns("web", CheckOutcome::passed);
  // The I/O has stopped, so failures count again.
  guest.returns(kAgentCheck, CheckOutcome::failed, 2);
  CHECK(guest.health() == Health::suspect);
  guest.returns(kAgentCheck, CheckOutcome::failed);
  CHECK(guest.health() == Health::unhealthy);
}

TEST_CASE(
    "health: network activity does not make up for a required agent that has never responded") {
  Guest guest;
  guest.watch.policy.guest_agent->required = true;
  guest.returns("web", CheckOutcome::passed);
  guest.returns(kAgentCheck, CheckOutcome::busy, 10);
  CHECK(guest.health() == Health::booting);
  guest.idle_for_a_minute();
  CHECK(guest.health() == Health::unhealthy);
}

TEST_CASE("health: a new watch of a running guest inherits the checks that have passed") {
  Guest guest;
  guest.watch.policy.probes.clear();
  guest.watch.checks[kAgentCheck].has_passed = true;
  CHECK(passed_checks(guest.watch) == std::set<std::string>{kAgentCheck});
  SECTION("the previous status applies until the first result, but unhealthy becomes suspect") {
    CHECK(guest.health() == Health::booting);
    guest.watch.inherited = {Health::degraded, notice::guest_agent_busy()};
    CHECK(guest.health() == Health::degraded);
    CHECK(guest.reason() == notice::guest_agent_busy);
    guest.watch.inherited.health = Health::unhealthy;
    CHECK(guest.health() == Health::suspect);
    guest.returns(kAgentCheck, CheckOutcome::passed);
    CHECK(guest.health() == Health::healthy);
  }
  guest.returns(kAgentCheck, CheckOutcome::failed, 3);
  CHECK(guest.health() == Health::unhealthy);
}

TEST_CASE("health: a required check that has not run yet does not make a guest unhealthy") {
  Guest guest;
  guest.watch.policy.boot_grace = Duration(0);
  guest.watch.policy.probes[0].required = true;
  guest.returns(kAgentCheck, CheckOutcome::passed);
  guest.idle_for_a_minute();
  CHECK(guest.health() == Health::booting);
  guest.returns("web", CheckOutcome::failed, 2);
  CHECK(guest.health() == Health::unhealthy);
}

TEST_CASE("health: a check with a different target is a different check") {
  const HealthPolicy one = Guest().watch.policy;
  HealthPolicy other = one;
  CHECK(is_same_check("web", one, other));
  CHECK(is_same_check(kAgentCheck, one, other));
  other.probes[0].port = 8080;
  CHECK_FALSE(is_same_check("web", one, other));
  other = one;
  other.address = "10.0.0.1";
  CHECK_FALSE(is_same_check("web", one, other));
  other.guest_agent.reset();
  CHECK_FALSE(is_same_check(kAgentCheck, one, other));
  CHECK_FALSE(is_same_check(kAgentCheck, other, one));
  CHECK_FALSE(is_same_check("mail", one, one));
  CHECK_FALSE(is_same_check("web", one, HealthPolicy{}));
}

TEST_CASE("health: a failure without an error message is reported without one") {
  Guest guest;
  guest.up();
  record_check(guest.watch, {VmId{}, 1, "web", CheckOutcome::failed, ""});
  CHECK(guest.reason() == notice::check_failed(kWebProbe, 1, ""));
}

TEST_CASE("health: the result of a check that is not in the policy is ignored") {
  Guest guest;
  guest.up();
  guest.returns("mail", CheckOutcome::failed, 10);
  CHECK(guest.health() == Health::healthy);
  CHECK_FALSE(passed_checks(guest.watch).contains("mail"));
  CHECK_FALSE(has_checks(HealthPolicy{}));
  CHECK(has_checks(guest.watch.policy));
}

TEST_CASE("health: a guest in a reboot loop does not get a new boot_grace indefinitely") {
  Guest guest;
  guest.watch.proven.agent = true;
  const auto reboot = [&](Duration after = Duration(5000)) {
    guest.now += after;
    record_reboot(guest.watch, guest.now);
  };
  for (int boots = 0; boots < 11; ++boots) reboot();
  CHECK(guest.health() == Health::booting);
  SECTION("a long boot after several short ones is not interrupted") {
    guest.now += Duration(59000);
    CHECK(guest.health() == Health::booting);
    reboot(Duration(2000));
    CHECK(guest.health() == Health::booting);
    return;
  }
  reboot();
  CHECK(guest.health() == Health::unhealthy);
  CHECK(guest.reason() == notice::check_reboot_loop(kAgent));
  SECTION("a restart that is delayed waits for the next reboot") {
    guest.now = evaluate_health(guest.watch, guest.now).next.value();
    CHECK(guest.health() == Health::booting);
    reboot();
    CHECK(guest.health() == Health::unhealthy);
  }
  SECTION("a successful boot ends the loop") {
    guest.up();
    CHECK(guest.health() == Health::healthy);
    reboot();
    CHECK(guest.watch.since == guest.now);
    CHECK(guest.health() == Health::booting);
  }
}

TEST_CASE("health: failing checks are listed with their last results") {
  Guest guest;
  guest.up();
  CHECK(failing_checks(guest.watch).empty());
  guest.returns("web", CheckOutcome::failed, 2);
  CHECK(failing_checks(guest.watch) == std::vector{notice::check_failed(kWebProbe, 2, "no")});
}

TEST_CASE("health: an unknown check is neither healthy nor a failure, and hides no other failure") {
  Guest guest;
  guest.up();
  guest.returns("web", CheckOutcome::failed);
  guest.returns("web", CheckOutcome::unknown, 50);
  CHECK(guest.health() == Health::unknown);
  CHECK(failing_checks(guest.watch).empty());
  guest.returns(kAgentCheck, CheckOutcome::failed, 3);
  CHECK(guest.health() == Health::unhealthy);
  guest.up();
  CHECK(guest.health() == Health::healthy);
}

}  // namespace guest_health_test
