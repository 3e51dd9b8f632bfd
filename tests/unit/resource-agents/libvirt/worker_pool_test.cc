#include "resource-agents/libvirt/connection/worker_pool.h"

#include <future>

#include "resource-agents/libvirt/guest/slow_agents.h"
#include "tests/support/catch.h"

namespace worker_pool_test {

using namespace clusterd;
using namespace clusterd::libvirt;
using namespace std::chrono_literals;

namespace {

VmId vm(std::uint8_t n) {
  VmId id;
  id.uuid.bytes[15] = n;
  return id;
}

// A pool whose sessions are never connected.
struct Bench {
  CallCounter calls;
  WorkerPool pool;

  explicit Bench(WorkerOptions options = {})
      : pool([this] { return std::make_unique<Session>("test:///default", calls); }, options) {}
};

// Simulates a libvirt call that blocks until the gate is opened.
struct Gate {
  std::promise<void> opener;
  std::shared_future<void> opened = opener.get_future().share();
};

template <class T>
bool soon(const std::future<T>& future) {
  return future.wait_for(10s) == std::future_status::ready;
}

Work blocked(WorkKind kind, VmId lane, const Gate& gate, Clock::duration timeout,
             std::shared_ptr<std::promise<std::string>> reply) {
  return {kind, lane, Clock::now() + timeout,
          [opened = gate.opened, reply](Session&, Ticket& ticket) {
            opened.wait();
            if (ticket.claim()) reply->set_value("done");
          },
          [reply] { reply->set_value("expired"); }};
}

Work quick(WorkKind kind, VmId lane, std::shared_ptr<std::promise<std::string>> reply) {
  return {kind, lane, Clock::now() + 10s,
          [reply](Session&, Ticket& ticket) {
            if (ticket.claim()) reply->set_value("done");
          },
          [reply] { reply->set_value("expired"); }};
}

std::shared_ptr<std::promise<std::string>> reply() {
  return std::make_shared<std::promise<std::string>>();
}

}  // namespace

TEST_CASE("workers: a blocked call expires once, at its deadline, and is counted as stuck") {
  Bench bench;
  Gate gate;
  const auto stuck = reply();
  auto result = stuck->get_future();
  bench.pool.submit(blocked(WorkKind::start, vm(1), gate, 30ms, stuck));
  REQUIRE(soon(result));
  CHECK(result.get() == "expired");
  CHECK(bench.pool.stuck() == 1);
  gate.opener.set_value();  // a second result would make the promise throw
  const auto next = reply();
  auto after = next->get_future();
  bench.pool.submit(quick(WorkKind::start, vm(1), next));
  REQUIRE(soon(after));
  CHECK(bench.pool.stuck() == 0);
}

TEST_CASE("workers: a blocked start delays only the starts and stops of the same VM") {
  Bench bench;
  Gate gate;
  bench.pool.submit(blocked(WorkKind::start, vm(1), gate, 10s, reply()));
  const auto other = reply();
  auto other_result = other->get_future();
  bench.pool.submit(quick(WorkKind::start, vm(2), other));
  const auto query = reply();
  auto query_result = query->get_future();
  bench.pool.submit(quick(WorkKind::query, vm(1), query));
  REQUIRE(soon(other_result));
  REQUIRE(soon(query_result));
  const auto behind = reply();
  auto behind_result = behind->get_future();
  bench.pool.submit(quick(WorkKind::stop, vm(1), behind));
  CHECK(behind_result.wait_for(50ms) == std::future_status::timeout);
  gate.opener.set_value();
  REQUIRE(soon(behind_result));
  CHECK(behind_result.get() == "done");
}

TEST_CASE("workers: a forced stop waits only for the shutdown of its own VM") {
  WorkerOptions options;
  options.threads[static_cast<std::size_t>(WorkKind::stop)] = 1;
  Bench bench(options);
  Gate gate;
  bench.pool.submit(blocked(WorkKind::stop, vm(1), gate, 60s, reply()));
  while (bench.pool.waiting() > 0) std::this_thread::yield();
  const auto same = reply();
  auto same_result = same->get_future();
  bench.pool.submit(quick(WorkKind::forced_stop, vm(1), same));
  const auto other = reply();
  auto other_result = other->get_future();
  bench.pool.submit(quick(WorkKind::forced_stop, vm(2), other));
  REQUIRE(soon(other_result));
  CHECK(other_result.get() == "done");
  CHECK(bench.pool.waiting() == 1);
  gate.opener.set_value();
  REQUIRE(soon(same_result));
  CHECK(same_result.get() == "done");
}

TEST_CASE("workers: queued work that misses its deadline expires and never runs") {
  WorkerOptions options;
  options.threads = {1, 1, 1, 1};
  Bench bench(options);
  Gate gate;
  bench.pool.submit(blocked(WorkKind::start, vm(1), gate, 10s, reply()));
  bool ran = false;
  const auto waiting = reply();
  auto result = waiting->get_future();
  bench.pool.submit({WorkKind::start, vm(2), Clock::now() + 30ms,
                     [&ran](Session&, Ticket&) { ran = true; },
                     [waiting] { waiting->set_value("expired"); }});
  REQUIRE(soon(result));
  CHECK(bench.pool.stuck() == 0);
  gate.opener.set_value();
  const auto next = reply();
  auto after = next->get_future();
  bench.pool.submit(quick(WorkKind::start, vm(3), next));
  REQUIRE(soon(after));
  CHECK_FALSE(ran);
}

TEST_CASE("workers: the number of threads is limited, and idle threads exit") {
  WorkerOptions options;
  options.threads = {3, 1, 1, 1};
  options.idle = 20ms;
  Bench bench(options);
  Gate gate;
  std::vector<std::future<std::string>> result;
  for (std::uint8_t n = 0; n < 12; ++n) {
    const auto promise = reply();
    result.push_back(promise->get_future());
    bench.pool.submit(blocked(WorkKind::start, vm(n), gate, 10s, promise));
  }
  CHECK(bench.pool.threads() <= 3);
  gate.opener.set_value();
  for (auto& future : result) {
    REQUIRE(soon(future));
    CHECK(future.get() == "done");
  }
  const auto limit = Clock::now() + 10s;
  while (bench.pool.threads() > 0 && Clock::now() < limit) std::this_thread::sleep_for(5ms);
  CHECK(bench.pool.threads() == 0);
}

TEST_CASE("workers: the destructor does not wait for a blocked call") {
  Gate gate;
  {
    WorkerOptions options;
    options.shutdown_timeout = 50ms;
    // The blocked thread outlives the pool, so it must own everything that it uses.
    auto calls = std::make_shared<CallCounter>();
    WorkerPool pool([calls] { return std::make_unique<Session>("test:///default", *calls); },
                    options);
    pool.submit(blocked(WorkKind::stop, vm(1), gate, 20s, reply()));
    while (pool.threads() == 0) std::this_thread::yield();
  }
  gate.opener.set_value();  // never reached if the destructor waits
}

TEST_CASE("workers: slow agents leave libvirtd's workers free and do not delay the other agents") {
  constexpr std::size_t kLibvirtWorkers = 20;
  const auto threads = [](WorkKind kind) {
    return WorkerOptions{}.threads[static_cast<std::size_t>(kind)];
  };
  CHECK(threads(WorkKind::agent) + threads(WorkKind::slow_agent) <= kLibvirtWorkers - 8);
  Bench bench;
  Gate gate;
  SlowAgents agents;
  const auto now = Clock::now();
  for (std::uint8_t i = 1; i <= 30; ++i) {
    agents.record(vm(i), now - 3s, now);
    agents.record(vm(i), now, now);  // a quick reply does not end the penalty
    bench.pool.submit(blocked(agents.kind_for(vm(i), now), vm(i), gate, 60s, reply()));
  }
  CHECK(bench.pool.threads() == threads(WorkKind::slow_agent));
  agents.record(vm(99), now - 5ms, now);
  const auto other = reply();
  bench.pool.submit(quick(agents.kind_for(vm(99), now), vm(99), other));
  CHECK(other->get_future().get() == "done");
  CHECK(agents.kind_for(vm(1), now + SlowAgents::kPenalty) == WorkKind::agent);
  gate.opener.set_value();
}

TEST_CASE("workers: a timed task runs when it is due, without a worker thread") {
  Bench bench;
  const auto called = std::make_shared<std::promise<Clock::time_point>>();
  auto when = called->get_future();
  const auto due = Clock::now() + 20ms;
  bench.pool.call_at(due, [called] { called->set_value(Clock::now()); });
  REQUIRE(soon(when));
  CHECK(when.get() >= due);
  CHECK(bench.pool.threads() == 0);
}

TEST_CASE("workers: the timer wakes for a deadline before the one that it sleeps for") {
  Bench bench;
  bench.pool.call_at(Clock::now() + 1h, [] {});
  for (int round = 0; round < 3; ++round) {
    const auto called = std::make_shared<std::promise<void>>();
    auto ended = called->get_future();
    bench.pool.call_at(Clock::now() + 5ms, [called] { called->set_value(); });
    REQUIRE(soon(ended));
  }
}

}  // namespace worker_pool_test
