#include "clusterd/adapters/qb/main_loop.h"

#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <ctime>
#include <functional>
#include <thread>

#include "clusterd/runtime/event_queue.h"
#include "tests/support/catch.h"

namespace clusterd::main_loop_test {
namespace {

std::unique_ptr<qb::MainLoop> make_loop() {
  auto made = qb::MainLoop::create();
  REQUIRE(made.ok());
  return std::move(made).value();
}

TEST_CASE("main loop: timers fire once, in order of time, and not after cancelling") {
  const auto loop = make_loop();
  std::string events;
  loop->add_timer(Duration(20), [&] { events += "b"; });
  loop->add_timer(Duration(1), [&] { events += "a"; });
  const auto cancelled = loop->add_timer(Duration(5), [&] { events += "x"; });
  loop->cancel_timer(cancelled);
  loop->cancel_timer(cancelled);
  loop->cancel_timer(Loop::kNoTimer);
  // A timer may cancel another one that is due at the same moment.
  Loop::TimerId victim = Loop::kNoTimer;
  loop->add_timer(Duration(30), [&] { loop->cancel_timer(victim); });
  victim = loop->add_timer(Duration(40), [&] { events += "y"; });
  loop->add_timer(Duration(60), [&] { loop->stop(); });
  loop->run();
  CHECK(events == "ab");
}

TEST_CASE("main loop: a repeating timer without a delay does not starve descriptors") {
  const auto loop = make_loop();
  int turns = 0;
  std::function<void()> again = [&] {
    ++turns;
    loop->add_timer(Duration(0), again);
  };
  again();
  loop->add_timer(Duration(5), [&] { loop->post([&] { loop->stop(); }); });
  loop->run();
  CHECK(turns > 1);
}

TEST_CASE("main loop: waiting for timers costs no processor time") {
  const auto loop = make_loop();
  int fired = 0;
  std::function<void()> again = [&] {
    if (++fired == 100) return loop->stop();
    loop->add_timer(Duration(2), again);
  };
  again();
  const std::clock_t before = std::clock();
  loop->run();
  const double seconds = static_cast<double>(std::clock() - before) / CLOCKS_PER_SEC;
  CHECK(seconds < 0.04);  // out of at least 0.2 s; libqb's own timers would use much more
}

TEST_CASE("main loop: work from another thread wakes it and runs in order") {
  const auto loop = make_loop();
  std::vector<int> seen;
  std::thread other([&] {
    for (int i = 0; i < 1000; ++i) loop->post([&seen, i] { seen.push_back(i); });
    loop->post([&] { loop->stop(); });
  });
  loop->run();
  other.join();
  REQUIRE(seen.size() == 1000);
  CHECK(std::is_sorted(seen.begin(), seen.end()));
}

TEST_CASE("main loop: a descriptor reports data, and then that its peer has closed") {
  const auto loop = make_loop();
  int ends[2];
  REQUIRE(pipe(ends) == 0);
  std::string events;
  REQUIRE(loop->add_fd(ends[0],
                       [&](FdEvent event) {
                         char c = 0;
                         const ssize_t got = read(ends[0], &c, 1);
                         if (got == 1) events += c;
                         if (got == 0 && event == FdEvent::hung_up) {
                           loop->remove_fd(ends[0]);
                           loop->stop();
                         }
                       })
              .ok());
  CHECK_FALSE(loop->add_fd(ends[0], [](FdEvent) {}).ok());
  REQUIRE(write(ends[1], "ab", 2) == 2);
  close(ends[1]);
  loop->run();
  CHECK(events == "ab");
  close(ends[0]);
}

TEST_CASE("main loop: signals arrive on the loop, and a stop before the run is honoured") {
  const auto loop = make_loop();
  bool arrived = false;
  REQUIRE(loop->on_signal(SIGTERM,
                          [&] {
                            arrived = true;
                            loop->stop();
                          })
              .ok());
  loop->add_timer(Duration(1), [] { raise(SIGTERM); });
  loop->run();
  CHECK(arrived);
  loop->stop();
  loop->run();
}

TEST_CASE("event queue: events from another thread are consumed in order on the loop") {
  const auto loop = make_loop();
  const auto home = std::this_thread::get_id();
  std::vector<std::uint64_t> seen;
  EventQueue queue(*loop, [&](Event event) {
    CHECK(std::this_thread::get_id() == home);
    seen.push_back(std::get<ClientGone>(event).client.value);
    if (seen.size() == 500) loop->stop();
  });
  std::thread other([&] {
    for (std::uint64_t i = 0; i < 500; ++i) queue.post(ClientGone{ClientId(i)});
  });
  loop->run();
  other.join();
  CHECK(queue.waiting() == 0);
  CHECK(std::is_sorted(seen.begin(), seen.end()));
}

}  // namespace
}  // namespace clusterd::main_loop_test
