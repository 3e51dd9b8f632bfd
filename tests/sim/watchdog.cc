#include "tests/sim/watchdog.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/model/cluster/watchdog_timing.h"

namespace clusterd::sim {

using std::chrono::microseconds;

Watchdog* SimWatchdog::connect(Post post) {
  if (!options_.present) return nullptr;
  post_ = std::move(post);
  // The daemon is still being constructed and cannot receive the event yet.
  env_.on_host(host_, microseconds(1),
               [this] { report(server_down_ ? "the watchdog server is not running" : ""); });
  return this;
}

void SimWatchdog::report(const std::string& problem) {
  if (!post_) return;
  post_(WatchdogChanged{counting_, deadline(), request_.lease, timeout_, "sim_wdt", options_.unsafe,
                        problem, last_reset_, options_.ring, missed_reset_});
}

void SimWatchdog::power_cut() {
  counting_ = open_ = server_down_ = false;
  overdue_.reset();
  ++fed_;
  ++server_;
  request_ = {};
  extended_ = {};
  post_ = {};
}

void SimWatchdog::renew(const RenewWatchdog& request) {
  request_ = request;
  if (!open_ && !server_down_ && hooks_.clock() < request_.until) open();
}

void SimWatchdog::extend(Instant until) {
  const bool reopens = counting_ && !open_ && !server_down_ && hooks_.clock() < until;
  if (open_ || reopens) extended_ = std::max(extended_, until);
  if (reopens) open();
}

Instant SimWatchdog::deadline() const {
  return std::max(request_.until, extended_);
}

void SimWatchdog::open() {
  open_ = counting_ = true;
  timeout_ = request_.timeout;
  env_.trace.log([&] { return name_of(host_.id) + "      watchdog is open"; });
  feed();
  check_lease();
  report();
}

void SimWatchdog::close() {
  request_.until = extended_ = Instant{};
  if (server_down_ || !counting_) return;  // a restarted server closes the device
  env_.trace.log([&] { return name_of(host_.id) + "      watchdog is closed"; });
  counting_ = open_ = false;
  overdue_.reset();
  ++fed_;
  ++server_;
  report();
}

void SimWatchdog::kill_server(SimTime away) {
  if (!host_.powered || server_down_ || !options_.present) return;
  env_.trace.log([&] { return name_of(host_.id) + "      watchdog server dies"; });
  if (counting_) feed();  // the kernel feeds a device that is closed without the magic character
  open_ = false;
  server_down_ = true;
  extended_ = {};
  ++server_;
  report("the watchdog server is not running");
  env_.on_host(host_, away, [this] {
    server_down_ = false;
    if (hooks_.clock() < request_.until) {
      open();
    } else if (post_ && request_.until == Instant{}) {
      close();
    } else {
      report();
      reset_if_overdue();
    }
  });
}

void SimWatchdog::stop_counter() {
  hardware_ = Hardware::never_fires;
  options_.unsafe = "the counter is stuck";
  report();
}

void SimWatchdog::check_lease() {
  const bool lives = hooks_.clock() < deadline();
  if (lives) {
    overdue_ = env_.queue.now() + SimTime(software_reset_delay(timeout_));
    env_.on_host(host_, env_.between(microseconds(1), microseconds(200)), [this, server = server_] {
      if (server == server_) feed();
    });
    const bool last = hooks_.clock() + timeout_ / 4 >= deadline();
    if (last && std::exchange(feeds_late_, false)) {
      // The wait must also suffice for a driver that allows no reset in software.
      if (hardware_ == Hardware::sound) overdue_.reset();
      hooks_.freeze();
      env_.queue.at(fires_ - microseconds(100), hooks_.thaw);
    }
  } else {
    reset_if_overdue();
    if (!open_) return;
  }
  env_.on_host(host_, SimTime(timeout_) / 4, [this, server = server_] {
    if (server == server_) check_lease();
  });
}

void SimWatchdog::feed() {
  const std::int64_t share = latency_ ? *latency_ : env_.prng.between(0, 1000);
  fires_ = env_.queue.now() + SimTime(timeout_) * (1000 + share) / 1000;
  env_.queue.at(fires_, [this, fed = ++fed_] {
    if (fed == fed_) expire();
  });
}

void SimWatchdog::expire() {
  if (hardware_ == Hardware::never_fires) return;
  if (hardware_ == Hardware::sound || !overdue_ || *overdue_ <= env_.queue.now()) return fire();
  env_.queue.at(*overdue_ + microseconds(1), [this, fed = fed_] {
    if (fed == fed_) fire();
  });
}

void SimWatchdog::reset_if_overdue() {
  if (!overdue_ || server_down_ || hooks_.clock() < deadline()) return;
  if (*overdue_ <= env_.queue.now()) return fire(true);
  env_.on_host(host_, *overdue_ - env_.queue.now(), [this, due = overdue_] {
    if (due == overdue_) reset_if_overdue();
  });
}

// Runs even while the host is frozen.
void SimWatchdog::fire(bool in_software) {
  missed_reset_ = in_software && open_ && hardware_ == Hardware::never_fires;
  last_reset_ = fmt::format("its lease expired at {:.1f} s",
                            static_cast<double>(env_.queue.now().count()) / 1e6);
  env_.trace.log([&] {
    return name_of(host_.id) +
           (in_software ? "      is reset in software" : "      watchdog resets the host");
  });
  hooks_.reset();
}

}  // namespace clusterd::sim
