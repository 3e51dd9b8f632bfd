#include "clusterd/site/journal/instant_clock.h"
#include "clusterd/site/sender/instant_schedule.h"
#include "resource-agents/libvirt/inventory/brief_pause.h"
#include "tests/support/catch.h"
#include "tests/support/replica_bench.h"

namespace clusterd::site::shared_instant_test {
namespace {

constexpr Duration kEvery{60'000};
constexpr Duration kPeriod{5000};

InstantSchedule::Time at(int ms) {
  return InstantSchedule::Time() + Duration(ms);
}

TEST_CASE("An announced instant keeps its name and its moment when the wall clock is set") {
  InstantClock clock;
  const NextInstant first = clock.next(kEvery, at(0), {1'000'000});
  const NextInstant again = clock.next(kEvery, at(1000), {5'000'000});
  CHECK(again.name == first.name);
  CHECK(again.due_in == first.due_in - Duration(1000));
  const NextInstant later = clock.next(kEvery, at(0) + first.due_in + 2 * kEvery, {9'000'000});
  CHECK(later.due_in == kEvery);
  CHECK(later.name == ClusterTime{9'060'000});
}

TEST_CASE("The pause covers every moment at which the instant can be, and is taken once") {
  InstantSchedule schedule(kEvery, kPeriod);
  schedule.observe({{7}, Duration(30'000)}, at(0), at(5000));
  CHECK_FALSE(schedule.take(at(6000)));
  const auto begin = schedule.cycle_time(at(6000)).value();
  CHECK(begin < at(30'000));
  CHECK(schedule.is_near(begin));
  CHECK_FALSE(schedule.is_precise(begin));
  schedule.observe({{7}, Duration(1000)}, at(29'500), at(29'510));
  CHECK(schedule.is_precise(at(29'510)));
  const DueInstant due = schedule.take(at(29'510)).value();
  CHECK(due.name == ClusterTime{7});
  CHECK(due.window.earliest <= at(30'500));
  CHECK(due.window.latest >= at(30'511));
  CHECK_FALSE(schedule.take(at(29'520)));
}

TEST_CASE("The other site cannot pause a guest for long, often, or without a declaration") {
  const auto takes = [](InstantSchedule& schedule, int asked, int answered) {
    schedule.observe({{asked}, Duration(1600)}, at(asked), at(answered));
    return schedule.take(at(answered)).has_value();
  };
  InstantSchedule undeclared(Duration(0), kPeriod);
  CHECK_FALSE(takes(undeclared, 0, 10));
  InstantSchedule schedule(kEvery, kPeriod);
  CHECK(takes(schedule, 0, 10));
  CHECK_FALSE(takes(schedule, 10'000, 10'010));
  CHECK_FALSE(takes(schedule, 60'000, 61'500));
  CHECK(takes(schedule, 120'000, 120'010));
  schedule.observe({{1}, Duration(100)}, at(200'000), at(200'010));
  schedule.observe({{2}, Duration(50'000)}, at(200'020), at(200'030));
  CHECK_FALSE(takes(schedule, 200'100, 200'110));
}

TEST_CASE("A slow pause or cycle makes the next one begin earlier") {
  InstantSchedule schedule(kEvery, kPeriod);
  schedule.observe({{7}, Duration(30'000)}, at(0), at(10));
  schedule.note_pause(Duration(1000), Duration(400));
  schedule.note_cycle(Duration(3000));
  CHECK(schedule.cycle_time(at(10)) < at(30'000 - 1400));
  CHECK(schedule.is_near(at(30'000 - 4400)));
  schedule.note_cycle(std::chrono::hours(1));
  CHECK_FALSE(schedule.is_near(at(10)));
  CHECK(schedule.take(at(25'000)).value().window.lead > Duration(400));
}

TEST_CASE("The journal keeps the point of an instant, also for an idle VM and after a restart") {
  test::ReplicaBench bench;
  bench.plan.declaration.instant_every = kEvery;
  const std::string shared = bench.noise(4 * kDeltaBlock);
  const ClusterTime first = bench.replicate({{"vda", shared}});
  CHECK(bench.ask(QueryReplica{}).next_instant.has_value());
  const auto renew = [&](std::optional<ClusterTime> instant) {
    PutPart put{{"p1", "p1", first, {{"vda", shared.size()}}}, 0, PartBuilder().take(), true};
    put.instant = instant;
    return bench.ask(put).status.instants;
  };
  CHECK(renew(first).empty());  // it has the time of the previous point
  CHECK(renew(test::ReplicaBench::now() + std::chrono::hours(1)).empty());
  const ClusterTime instant = first + Duration(100);
  CHECK(renew(instant) == std::set{instant});
  CHECK(renew(instant + Duration(1)) == std::set{instant});
  CHECK(renew(std::nullopt) == std::set{instant});
  bench.replicate({{"vda", bench.noise(shared.size())}});
  bench.stop();
  CHECK(bench.ask(QueryReplica{}).status.instants == std::set{instant});
  CHECK(bench.observed()->instants == std::set{instant});
  CHECK(bench.activate(instant).point == instant);
  const bool has_shared_data = bench.read_disk("vda") == shared;
  CHECK(has_shared_data);
}

TEST_CASE("A call that has met a brief pause is repeated after it, and no other call is") {
  const VmId vm;
  int calls = 0;
  const auto pauses_once = [&] {
    if (calls == 0) libvirt::BriefPause pause(vm);
    return ++calls;
  };
  const bool met_pause = GENERATE(false, true);
  const auto predicate = [&](int) { return met_pause; };
  CHECK(libvirt::outside_brief_pause(vm, pauses_once, predicate) == (met_pause ? 2 : 1));
  const int before = calls;
  CHECK(libvirt::outside_brief_pause(vm, pauses_once, predicate) == before + 1);
}

}  // namespace
}  // namespace clusterd::site::shared_instant_test
