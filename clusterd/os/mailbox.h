// Wakeup and Mailbox: the way to reach a thread that waits in poll(). Any thread may use them.
#pragma once

#include <sys/eventfd.h>

#include <mutex>
#include <utility>
#include <vector>

#include "clusterd/os/descriptor.h"

namespace clusterd {

class Wakeup {
 public:
  // Returns a descriptor that is readable from wake() until clear(), or -1 if none was available.
  [[nodiscard]] int fd() const { return fd_.get(); }
  // Neither call blocks. Each fails only if the descriptor already has the intended state.
  void wake() const { ::eventfd_write(fd(), 1); }
  void clear() const {
    eventfd_t count = 0;
    ::eventfd_read(fd(), &count);
  }

 private:
  const Descriptor fd_{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
};

template <class Item>
class Mailbox : public Wakeup {
 public:
  // Queues the item and makes fd() readable. The senders must bound the number of items.
  void post(Item item) {
    std::unique_lock lock(mutex_);
    items_.push_back(std::move(item));
    lock.unlock();
    wake();
  }
  // Removes and returns all items, the oldest first. A later item makes fd() readable again.
  [[nodiscard]] std::vector<Item> take() {
    clear();
    const std::lock_guard lock(mutex_);
    return std::exchange(items_, {});
  }

 private:
  std::mutex mutex_;
  std::vector<Item> items_;
};

}  // namespace clusterd
