// CephObject reads and writes the object that holds the heartbeats in a Ceph pool. Ceph's libraries
// run in `clusterd-rbd heartbeat`, which is killed if it does not reply, and ends with the thread
// that has started it. Only one thread may use a CephObject, and any call may block it for 20 s.
#pragma once

#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "clusterd/os/child_process.h"
#include "fencing/storage/ceph_login.h"
#include "fencing/storage/slot_device.h"

namespace clusterd::storage {

class CephObject {
 public:
  // `login_file` has an encoded CephLogin, which is read whenever the helper starts.
  explicit CephObject(std::string login_file) : login_file_(std::move(login_file)) {}

  // Reads from the object at `offset`. What was never written consists of zeros. An error is
  // `unusable` unless Ceph does not respond, or reports a failure of I/O.
  [[nodiscard]] std::optional<PollError> read(std::span<char> into, std::size_t offset = 0);
  // Creates the object if it is missing. Fails as read() does.
  [[nodiscard]] std::optional<PollError> write(std::size_t offset, std::string_view bytes);

 private:
  static constexpr Duration kFirstPause{1000};

  [[nodiscard]] std::optional<PollError> call(const std::string& request, std::span<char> reply);
  [[nodiscard]] std::optional<PollError> start();
  [[nodiscard]] std::optional<PollError> exchange(const std::string& request,
                                                  std::span<char> reply);

  const std::string login_file_;
  std::optional<ChildProcess> helper_;
  Descriptor socket_;
  std::optional<PollError> failure_;  // of the last helper; no other starts before `retry_at_`
  Instant retry_at_;
  Duration pause_ = kFirstPause;
};

}  // namespace clusterd::storage
