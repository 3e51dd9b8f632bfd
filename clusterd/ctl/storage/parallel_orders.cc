#include "clusterd/ctl/storage/parallel_orders.h"

#include <fmt/core.h>

#include "clusterd/ctl/core/patient_request.h"
#include "clusterd/notices/change_plan.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/volumes.h"

namespace clusterd::ctl {

std::size_t ParallelOrders::capacity() const {
  // By default, sshd begins to drop connections when 10 are logging in.
  constexpr std::size_t kOverSsh = 6;
  return options_.host.empty() ? kMaxVolumeJobs / 2 : kOverSsh;
}

void ParallelOrders::start(const VolumeOrder& order) {
  threads_[order.volume] = std::async(std::launch::async, [this, order] { run(order); });
}

void ParallelOrders::run(const VolumeOrder& order) {
  constexpr Duration kLongestWait = std::chrono::hours(24);
  const auto show = [&](const Notice& step) {
    const std::scoped_lock lock(mutex_);
    progress_.insert_or_assign(order.volume, step);
    changed_.notify_one();
  };
  Options patient = options_;
  // Over SSH, progress does not renew the timeout.
  if (!options_.host.empty()) patient.timeout = kLongestWait;
  ControlReply reply = repeat_while_busy(kLongestWait, [&] {
    ControlReply one = send_request(patient, VolumeCommand{order}, [&](const ControlReply& more) {
      for (const Notice& step : more.notices) show(step);
    });
    if (!one.notices.empty() && one.notices.front() == notice::volume_too_many_jobs) {
      show(notice::change_awaits_volume_slot(order.volume.str()));
    }
    return one;
  });
  const std::scoped_lock lock(mutex_);
  progress_.erase(order.volume);
  ended_.emplace_back(order.volume, std::move(reply));
  changed_.notify_one();
}

ParallelOrders::Ended ParallelOrders::take_ended(bool waits) {
  std::unique_lock lock(mutex_);
  while (waits && ended_.empty()) {
    if (!progress_.empty()) {
      const std::size_t others = threads_.size() - 1;
      const std::string more = others == 0 ? "" : fmt::format(" (and {} more)", others);
      bar_.show(render(progress_.begin()->second) + more, 0, 0);
    }
    changed_.wait(lock);
  }
  Ended ended = std::exchange(ended_, {});
  lock.unlock();
  bar_.clear();
  for (const auto& [volume, reply] : ended) threads_.erase(volume);
  return ended;
}

}  // namespace clusterd::ctl
