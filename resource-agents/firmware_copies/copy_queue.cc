#include "resource-agents/firmware_copies/copy_queue.h"

#include <algorithm>
#include <mutex>
#include <optional>
#include <utility>

namespace clusterd::firmware_copies {

void CopyQueue::push(const Copy& copy) {
  const std::lock_guard lock(mutex_);
  const auto queued = std::ranges::find(copies_, copy.location, &Copy::location);
  if (queued == copies_.end()) {
    copies_.push_back(copy);
  } else {
    *queued = copy;
  }
  wake();
}

std::optional<CopyQueue::Copy> CopyQueue::front() {
  const std::lock_guard lock(mutex_);
  if (closed_) return std::nullopt;
  clear();
  return copies_.empty() ? std::nullopt : std::optional(copies_.front());
}

void CopyQueue::finish(const Copy& copy, bool delivered) {
  const std::lock_guard lock(mutex_);
  failing_ = !delivered;
  Copy newest = std::move(copies_.front());
  copies_.pop_front();
  if (!delivered || newest != copy) copies_.push_back(std::move(newest));
}

bool CopyQueue::is_draining() {
  const std::lock_guard lock(mutex_);
  return !copies_.empty() && !failing_;
}

void CopyQueue::close() {
  const std::lock_guard lock(mutex_);
  closed_ = true;
  wake();
}

}  // namespace clusterd::firmware_copies
