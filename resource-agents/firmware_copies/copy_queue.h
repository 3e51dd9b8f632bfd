// CopyQueue has the copies that have yet to reach one place. It keeps only the newest copy of a
// file, and serves the files in turn, so that no guest can delay another for long. Thread-safe.
#pragma once

#include <atomic>
#include <deque>
#include <mutex>
#include <optional>

#include "clusterd/os/mailbox.h"
#include "resource-agents/libvirt/firmware/firmware_copy.h"

namespace clusterd::firmware_copies {

class CopyQueue : public Wakeup {
 public:
  using Copy = libvirt::firmware::Copy;

  // Makes fd() readable.
  void push(const Copy& copy);
  // Returns the next copy, which stays queued, or nullopt if there is none. Clears fd().
  [[nodiscard]] std::optional<Copy> front();
  // Ends the turn of the copy from front(). It stays queued unless it was delivered.
  void finish(const Copy& copy, bool delivered);

  // Returns whether waiting could deliver a copy: one is queued, and the last attempt has worked.
  [[nodiscard]] bool is_draining();

  // Makes the thread that serves the queue end.
  void close();
  [[nodiscard]] bool is_closed() const { return closed_; }

 private:
  std::mutex mutex_;
  std::deque<Copy> copies_;
  bool failing_ = false;
  std::atomic<bool> closed_ = false;
};

}  // namespace clusterd::firmware_copies
