#include "resource-agents/libvirt/connection/shared_state.h"

#include <future>

#include "tests/support/catch.h"

namespace shared_state_test {

using namespace clusterd;
using namespace clusterd::libvirt;
using namespace std::chrono_literals;

TEST_CASE("stop waiter: a skip ends the wait of that stop, and of no later one") {
  const VmId vm;
  const OpId op{Epoch(1), LogIndex(5)};
  const OpId later{Epoch(1), LogIndex(9)};
  StopWaiter stops;
  const auto since = stops.sequence();
  const auto wait = [&](OpId stop) { return stops.wait(vm, stop, since, Clock::now() + 30s); };
  if (GENERATE(true, false)) stops.skip(vm, op);  // before the worker begins
  auto waiting = std::async(std::launch::async, wait, op);
  if (!stops.is_skipped(vm, op)) {
    CHECK(waiting.wait_for(20ms) == std::future_status::timeout);
    stops.skip(vm, op);
  }
  REQUIRE(waiting.wait_for(10s) == std::future_status::ready);
  CHECK_FALSE(waiting.get());

  CHECK_FALSE(stops.is_skipped(vm, later));
  stops.stopped(vm);
  CHECK(wait(later));
}

TEST_CASE("block jobs: a job explains a new source only until a removal may have followed") {
  const VmId vm;
  BlockJobCache jobs;
  const auto observed = [&] {
    std::optional<ObservedDevices> devices = ObservedDevices{};
    jobs.add_to(vm, devices);
    return devices->block_jobs;
  };
  jobs.record(vm, "vdb");
  CHECK(observed() == std::set<std::string>{"disk/vdb"});
  if (GENERATE(true, false)) {
    jobs.forget(vm);
  } else {
    jobs.forget_all();
  }
  CHECK(observed().empty());
}

}  // namespace shared_state_test
