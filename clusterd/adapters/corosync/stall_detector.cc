#include "clusterd/adapters/corosync/stall_detector.h"

#include <utility>

namespace clusterd::corosync {
namespace {

// Their sum is the longest stall that can go unnoticed. Corosync needs 2.2 token timeouts to form a
// ring without this node.
constexpr Duration kBetweenQueries{1'000};
constexpr Duration kOverdueQuery{1'000};

}  // namespace

void StallDetector::Timing::note_overdue_query() {
  if (!query_began || Clock::now() - *query_began <= kOverdueQuery) return;
  stalled = true;
  query_began = Clock::now();
}

void StallDetector::start(const std::shared_ptr<Connection>& connection) {
  connection_ = connection;
  timing_ = std::make_shared<Timing>();
  query();
}

void StallDetector::stop() {
  connection_.reset();
  timing_.reset();
  loop_.cancel_timer(std::exchange(timer_, Loop::kNoTimer));
}

bool StallDetector::take_stall() {
  if (!timing_) return false;
  const std::lock_guard lock(timing_->mutex);
  timing_->note_overdue_query();
  return std::exchange(timing_->stalled, false);
}

void StallDetector::query() {
  timer_ = Loop::kNoTimer;
  if (connection_.expired()) return;
  worker_.submit([this, timing = timing_, connection = connection_.lock()]() mutable {
    std::unique_lock lock(timing->mutex);
    timing->query_began = Clock::now();
    lock.unlock();
    connection->await_response();
    lock.lock();
    timing->note_overdue_query();
    timing->query_began.reset();
    lock.unlock();
    connection.reset();  // the destructor blocks, so it must not run on the main loop
    return [this, timing] {
      if (timing == timing_) timer_ = loop_.add_timer(kBetweenQueries, [this] { query(); });
    };
  });
}

}  // namespace clusterd::corosync
