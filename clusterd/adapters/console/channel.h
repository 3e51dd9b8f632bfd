// The byte streams of a graphical console, and the thread that copies between two of them.
#pragma once

#include <poll.h>

#include <atomic>
#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/adapters/control/client_socket.h"
#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/os/mailbox.h"

namespace clusterd::console {

// Limits the waits of a thread. `cancel` outlives this object.
class Waiter {
 public:
  // The timeout applies to all waits together.
  Waiter(const Wakeup& cancel, std::optional<Duration> timeout);
  // Waits for one of the events. Fails after the timeout or the cancellation.
  [[nodiscard]] Status wait(std::vector<pollfd> events) const;

 private:
  const Wakeup& cancel_;
  std::optional<std::chrono::steady_clock::time_point> deadline_;
};

// A connected socket. No call waits for the other end.
class Channel {
 public:
  static constexpr std::size_t kChunk = 16 * 1024;  // the largest TLS record

  explicit Channel(Descriptor socket);
  virtual ~Channel() = default;

  [[nodiscard]] int fd() const { return socket_.get(); }
  // Returns at most kChunk bytes, and none if none have arrived. Fails at the end of the stream.
  [[nodiscard]] virtual Result<std::string> read();
  // Removes from `bytes` what it has sent. The next call must pass the rest unchanged.
  [[nodiscard]] virtual Status write(std::string& bytes);

 private:
  control::ClientSocket socket_;
};

// Copies in both directions until a channel ends or `cancel` is woken. It buffers one chunk for
// each direction, so a slow reader slows the writer.
void relay(Channel& a, Channel& b, const Wakeup& cancel);

// The thread of one console.
class RelayThread {
 public:
  // Runs `body`, whose long waits must use a Waiter. `on_error` is called if no thread is
  // available, or on the thread if `body` throws.
  RelayThread(std::function<void(const Wakeup& cancel)> body,
              const std::function<void(const Error&)>& on_error);
  // Cancels the thread and joins it.
  ~RelayThread();

  void cancel() const { cancel_.wake(); }
  [[nodiscard]] bool has_ended() const { return ended_ || !thread_.joinable(); }

 private:
  Wakeup cancel_;
  std::atomic<bool> ended_ = false;
  std::thread thread_;
};

}  // namespace clusterd::console
