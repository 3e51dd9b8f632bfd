// The verdict on a guest, from how its checks end.
#include "clusterd/engine/health.h"

#include <catch2/catch.hpp>

using namespace clusterd;

namespace {

constexpr Instant kStart{Duration(1000000)};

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
    web.failures = 2;
    watch.policy.probes = {web};
  }
  void says(const std::string& check, CheckOutcome outcome, int times = 1) {
    for (int i = 0; i < times; ++i) {
      note_check(watch, {VmId{}, 1, check, outcome, outcome == CheckOutcome::failed ? "no" : ""});
    }
  }
  Health health() { return judge(watch, now).verdict.health; }
  std::string reason() { return judge(watch, now).verdict.reason; }
  void up() {
    says(kAgentCheck, CheckOutcome::passed);
    says("web", CheckOutcome::passed);
  }
};

}  // namespace

TEST_CASE("health: a guest boots until all its checks have answered, or boot_grace is over") {
  Guest guest;
  CHECK(guest.health() == Health::booting);
  CHECK(guest.reason() == "the guest agent has not answered yet");
  CHECK(judge(guest.watch, guest.now).next == kStart + Duration(60000));
  guest.says(kAgentCheck, CheckOutcome::failed, 20);
  CHECK(guest.health() == Health::booting);
  guest.says(kAgentCheck, CheckOutcome::passed);
  CHECK(guest.health() == Health::booting);
  CHECK(guest.reason() == "probe web has not answered yet");
  guest.says("web", CheckOutcome::passed);
  CHECK(guest.health() == Health::healthy);
  CHECK(guest.reason().empty());
  CHECK_FALSE(judge(guest.watch, guest.now).next.has_value());
}

TEST_CASE("health: what has never answered accuses nobody, unless it is required") {
  Guest guest;
  guest.now = kStart + Duration(60000);
  guest.says("web", CheckOutcome::failed, 50);
  CHECK(guest.health() == Health::none);
  guest.says(kAgentCheck, CheckOutcome::passed);
  CHECK(guest.health() == Health::healthy);
  CHECK(guest.reason() == "probe web has not answered since the start");
  guest.watch.policy.probes[0].required = true;
  CHECK(guest.health() == Health::unhealthy);
  CHECK(guest.reason() == "probe web has not answered since the start: no");
  guest.now -= Duration(1);
  CHECK(guest.health() == Health::booting);
}

TEST_CASE("health: as many failures in a row as a check may have are a verdict, one less is none") {
  Guest guest;
  guest.up();
  guest.says(kAgentCheck, CheckOutcome::failed, 2);
  CHECK(guest.health() == Health::suspect);
  CHECK(guest.reason() == "the guest agent failed 2 times in a row: no");
  guest.says(kAgentCheck, CheckOutcome::passed);
  CHECK(guest.health() == Health::healthy);
  guest.says(kAgentCheck, CheckOutcome::failed, 3);
  CHECK(guest.health() == Health::unhealthy);
  guest.says("web", CheckOutcome::failed);
  CHECK(guest.reason() == "the guest agent failed 3 times in a row: no");
  guest.says(kAgentCheck, CheckOutcome::passed);
  CHECK(guest.health() == Health::suspect);
  CHECK(guest.reason() == "probe web failed once: no");
}

TEST_CASE("health: an agent that is silent while its guest writes degrades it, and no more") {
  Guest guest;
  guest.up();
  guest.says(kAgentCheck, CheckOutcome::failed);
  guest.says(kAgentCheck, CheckOutcome::busy, 100);
  CHECK(guest.health() == Health::degraded);
  guest.says("web", CheckOutcome::failed, 2);
  CHECK(guest.health() == Health::unhealthy);
  guest.says("web", CheckOutcome::passed);
  // It writes no more: from here on the failures count.
  guest.says(kAgentCheck, CheckOutcome::failed, 2);
  CHECK(guest.health() == Health::suspect);
  guest.says(kAgentCheck, CheckOutcome::failed);
  CHECK(guest.health() == Health::unhealthy);
}

TEST_CASE("health: who has never answered is not made healthy by writing") {
  Guest guest;
  guest.watch.policy.guest_agent->required = true;
  guest.says("web", CheckOutcome::passed);
  guest.says(kAgentCheck, CheckOutcome::busy, 10);
  CHECK(guest.health() == Health::booting);
  guest.now = kStart + Duration(60000);
  CHECK(guest.health() == Health::unhealthy);
}

TEST_CASE("health: a watch that begins beside a running guest knows which checks have answered") {
  Guest guest;
  guest.watch.policy.probes.clear();
  guest.watch.checks[kAgentCheck].answered = true;
  CHECK(answered(guest.watch) == std::set<std::string>{kAgentCheck});
  SECTION("its verdict stands until the first check is heard, but a hang must be seen") {
    CHECK(guest.health() == Health::booting);
    guest.watch.inherited = {Health::degraded, "as it was"};
    CHECK(guest.health() == Health::degraded);
    CHECK(guest.reason() == "as it was");
    guest.watch.inherited.health = Health::unhealthy;
    CHECK(guest.health() == Health::suspect);
    guest.says(kAgentCheck, CheckOutcome::passed);
    CHECK(guest.health() == Health::healthy);
  }
  guest.says(kAgentCheck, CheckOutcome::failed, 3);
  CHECK(guest.health() == Health::unhealthy);
}

TEST_CASE("health: a required check that has not been asked accuses nobody") {
  Guest guest;
  guest.watch.policy.boot_grace = Duration(0);
  guest.watch.policy.probes[0].required = true;
  guest.says(kAgentCheck, CheckOutcome::passed);
  CHECK(guest.health() == Health::suspect);
  guest.says("web", CheckOutcome::failed, 2);
  CHECK(guest.health() == Health::unhealthy);
}

TEST_CASE("health: a check that asks something else has not answered") {
  const HealthPolicy one = Guest().watch.policy;
  HealthPolicy other = one;
  CHECK(same_check("web", one, other));
  CHECK(same_check(kAgentCheck, one, other));
  other.probes[0].port = 8080;
  CHECK_FALSE(same_check("web", one, other));
  other = one;
  other.address = "10.0.0.1";
  CHECK_FALSE(same_check("web", one, other));
  other.guest_agent.reset();
  CHECK_FALSE(same_check(kAgentCheck, one, other));
  CHECK_FALSE(same_check(kAgentCheck, other, one));
  CHECK_FALSE(same_check("mail", one, one));
  CHECK_FALSE(same_check("web", one, HealthPolicy{}));
}

TEST_CASE("health: a failure without a detail is told without one") {
  Guest guest;
  guest.up();
  note_check(guest.watch, {VmId{}, 1, "web", CheckOutcome::failed, ""});
  CHECK(guest.reason() == "probe web failed once");
}

TEST_CASE("health: a check that the policy does not have says nothing") {
  Guest guest;
  guest.up();
  guest.says("mail", CheckOutcome::failed, 10);
  CHECK(guest.health() == Health::healthy);
  CHECK_FALSE(answered(guest.watch).contains("mail"));
  CHECK_FALSE(has_checks(HealthPolicy{}));
  CHECK(has_checks(guest.watch.policy));
}

TEST_CASE("health: a guest that reboots before anything answers is not given its time for ever") {
  Guest guest;
  guest.watch.policy.guest_agent->required = true;
  const auto reboot = [&] {
    guest.now += Duration(5000);
    note_reboot(guest.watch, guest.now);
  };
  for (int boots = 0; boots < 3; ++boots) reboot();
  CHECK(guest.watch.since == guest.now);
  const Instant last = guest.now;
  for (int boots = 0; boots < 11; ++boots) reboot();
  CHECK(guest.watch.since == last);
  CHECK(guest.health() == Health::booting);
  reboot();
  CHECK(guest.health() == Health::unhealthy);
  CHECK(guest.reason() == "the guest agent has not answered since the start: it reboots in a loop");
  SECTION("one that has come up meanwhile is") {
    guest.up();
    CHECK(guest.health() == Health::healthy);
    reboot();
    CHECK(guest.watch.since == guest.now);
    CHECK(guest.health() == Health::booting);
  }
}

TEST_CASE("health: the checks that fail are told with their last answers") {
  Guest guest;
  guest.up();
  CHECK(failing_checks(guest.watch).empty());
  guest.says("web", CheckOutcome::failed, 2);
  CHECK(failing_checks(guest.watch) ==
        std::vector<std::string>{"probe web failed 2 times in a row: no"});
}

TEST_CASE("health: an unknown check is neither healthy nor a failure, and hides no other failure") {
  Guest guest;
  guest.up();
  guest.says("web", CheckOutcome::failed);
  guest.says("web", CheckOutcome::unknown, 50);
  CHECK(guest.health() == Health::unknown);
  CHECK(failing_checks(guest.watch).empty());
  guest.says(kAgentCheck, CheckOutcome::failed, 3);
  CHECK(guest.health() == Health::unhealthy);
  guest.up();
  CHECK(guest.health() == Health::healthy);
}
