// Sends orders for volumes, each over its own connection, and collects their results.
#pragma once

#include <condition_variable>
#include <future>
#include <map>
#include <mutex>
#include <utility>
#include <vector>

#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/model/vm/volume.h"

namespace clusterd::ctl {

// One thread calls its methods. The destructor waits for the open orders.
class ParallelOrders {
 public:
  using Ended = std::vector<std::pair<VolumeName, ControlReply>>;

  explicit ParallelOrders(const Options& options) : options_(options), bar_(options) {}

  // Returns how many orders one command should have open.
  [[nodiscard]] std::size_t capacity() const;

  // An order waits while the cluster has as many volume tasks as it allows. Precondition: no order
  // for the same volume is open.
  void start(const VolumeOrder& order);

  // Returns the orders that have ended since the last call. With `waits`, it shows the progress
  // until there is one.
  [[nodiscard]] Ended take_ended(bool waits);

 private:
  void run(const VolumeOrder& order);

  const Options& options_;
  ProgressBar bar_;
  std::mutex mutex_;  // guards the next two
  Ended ended_;
  std::map<VolumeName, Notice> progress_;
  std::condition_variable changed_;
  std::map<VolumeName, std::future<void>> threads_;  // last, because they use the others
};

}  // namespace clusterd::ctl
