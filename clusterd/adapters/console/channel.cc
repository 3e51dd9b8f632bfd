#include "clusterd/adapters/console/channel.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/socket.h>

#include <system_error>

#include "clusterd/os/file.h"
#include "clusterd/os/start_thread.h"

namespace clusterd::console {

Waiter::Waiter(const Wakeup& cancel, std::optional<Duration> timeout) : cancel_(cancel) {
  if (timeout) deadline_ = std::chrono::steady_clock::now() + *timeout;
}

Status Waiter::wait(std::vector<pollfd> events) const {
  events.push_back({cancel_.fd(), POLLIN, 0});
  int ready = 0;
  while (ready <= 0) {
    Duration left(-1);
    if (deadline_) {
      left = std::chrono::ceil<Duration>(*deadline_ - std::chrono::steady_clock::now());
      if (left <= Duration(0)) return Error{"timed out"};
    }
    ready = ::poll(events.data(), events.size(), static_cast<int>(left.count()));
    if (ready < 0 && errno != EINTR) return system_error("poll", errno);
  }
  if (events.back().revents != 0) return Error{"cancelled"};
  return ok_status();
}

// Every call fails on a closed socket.
Channel::Channel(Descriptor socket) : socket_(std::move(socket)) {
  if (::fcntl(fd(), F_SETFL, O_NONBLOCK) != 0 || ::fcntl(fd(), F_SETFD, FD_CLOEXEC) != 0) {
    socket_.close();
  }
}

Result<std::string> Channel::read() {
  std::string bytes(kChunk, '\0');
  const ssize_t got = socket_.receive(bytes).value_or(0);
  if (got < 0 && errno == EAGAIN) return std::string();
  if (got <= 0) return Error{"the connection was closed"};
  bytes.resize(static_cast<std::size_t>(got));
  return bytes;
}

Status Channel::write(std::string& bytes) {
  const ssize_t sent = ::send(fd(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
  if (sent < 0 && errno != EAGAIN) return system_error("cannot send", errno);
  if (sent > 0) bytes.erase(0, static_cast<std::size_t>(sent));
  return ok_status();
}

void relay(Channel& a, Channel& b, const Wakeup& cancel) {
  // Returns the event that lets this direction continue, or nullopt if it has ended.
  const auto step = [](Channel& from, std::string& unsent, Channel& to) -> std::optional<pollfd> {
    if (unsent.empty()) {
      auto got = from.read();
      if (!got) return std::nullopt;
      unsent = std::move(got).value();
    }
    if (!unsent.empty() && !to.write(unsent)) return std::nullopt;
    return unsent.empty() ? pollfd{from.fd(), POLLIN, 0} : pollfd{to.fd(), POLLOUT, 0};
  };
  const Waiter waiter(cancel, std::nullopt);
  std::string for_a;
  std::string for_b;
  while (true) {
    const auto forth = step(a, for_b, b);
    const auto back = step(b, for_a, a);
    if (!forth || !back || !waiter.wait({*forth, *back})) return;
  }
}

RelayThread::RelayThread(std::function<void(const Wakeup&)> body,
                         const std::function<void(const Error&)>& on_error) {
  if (cancel_.fd() < 0) {
    on_error({"too many files are open"});
    return;
  }
  try {
    thread_ = start_thread_without_signals([this, body = std::move(body), on_error] {
      ::setpriority(PRIO_PROCESS, 0, 0);  // only this thread; the daemon runs at Nice=-5
      try {
        body(cancel_);
      } catch (const std::exception& error) {
        on_error({error.what()});
      }
      ended_ = true;
    });
  } catch (const std::system_error& error) {
    on_error(Error{error.what()}.in("cannot start a thread"));
  }
}

RelayThread::~RelayThread() {
  cancel();
  if (thread_.joinable()) thread_.join();
}

}  // namespace clusterd::console
