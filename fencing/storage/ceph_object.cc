#include "fencing/storage/ceph_object.h"

#include <fmt/core.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>

#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"
#include "clusterd/os/helper/sandbox.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::storage {
namespace {

// After a long outage, a new connection returns sooner than one whose TCP has backed off.
constexpr Duration kCephReplyTimeout{20000};
constexpr Duration kLongestCephPause{16000};  // a login takes 0.15 s of processor time

PollError unusable(std::string problem) {
  return {PollFailure::unusable, std::move(problem)};
}

// Appends what the helper has sent, and waits for that until the deadline.
std::optional<PollError> receive_more(int socket, Instant deadline, std::string& received) {
  pollfd wait{socket, POLLIN, 0};
  const Duration left = std::max(deadline - watchdog::boottime(), Duration(0));
  const int ready = ::poll(&wait, 1, static_cast<int>(left.count()));
  if (ready == 0) return PollError{PollFailure::io_error, "Ceph does not respond"};
  std::array<char, 4 * kSlotSize> bytes{};
  const ssize_t got = ready < 0 ? -1 : ::recv(socket, bytes.data(), bytes.size(), 0);
  if (got < 0 && errno == EINTR) return std::nullopt;
  if (got <= 0) return unusable("clusterd-rbd has ended; it needs the package librbd1");
  received.append(bytes.data(), static_cast<std::size_t>(got));
  return std::nullopt;
}

}  // namespace

std::optional<PollError> CephObject::read(std::span<char> into, std::size_t offset) {
  return call(fmt::format("read {} {}\n", offset, into.size()), into);
}

std::optional<PollError> CephObject::write(std::size_t offset, std::string_view bytes) {
  auto failed = call(fmt::format("write {} {}\n{}", offset, bytes.size(), bytes), {});
  if (!failed) pause_ = kFirstPause;
  return failed;
}

std::optional<PollError> CephObject::call(const std::string& request, std::span<char> reply) {
  const Instant begun = watchdog::boottime();
  if (!helper_) {
    if (begun < retry_at_) return failure_;
    if (auto failed = start()) return failed;
  }
  failure_ = exchange(request, reply);
  if (!failure_) return std::nullopt;
  // A client that Ceph has blocklisted or rejected never recovers.
  helper_.reset();
  socket_.reset();
  retry_at_ = begun + pause_;
  pause_ = std::min(2 * pause_, kLongestCephPause);
  return failure_;
}

// Ceph's own messages are discarded, because they can quote a key.
std::optional<PollError> CephObject::start() {
  const auto saved = read_file(login_file_);
  if (!saved) return unusable(saved.error().message);
  const auto login = from_bytes<CephLogin>(saved.value().value_or(""));
  if (!login) return unusable("the Ceph key has not been read from libvirt yet");
  if (!login->problem.empty()) return unusable(login->problem);
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0) {
    return unusable(system_error("cannot create a socket", errno).message);
  }
  socket_.reset(ends[0]);
  const Descriptor other_end(ends[1]);
  // Ceph's default keyring may be readable only by root or by Ceph. A lease may depend on this.
  auto launched =
      helper::launch({.calls = helper::SystemCalls::ordinary,
                      .capabilities = {CAP_DAC_READ_SEARCH},
                      .network = true,
                      .all_files = true,
                      .keeps_priority = true},
                     {.command = {sibling_program("clusterd-rbd"), "heartbeat", login->user,
                                  login->monitors, login->config_file, login->object},
                      .environment = {},
                      .input = login->key,
                      .discard_stderr = true,
                      .pass_fds = {other_end.get()}});
  if (!launched) return unusable(launched.error().message);
  helper_.emplace(std::move(launched).value());
  return std::nullopt;
}

// The usage of clusterd-rbd describes the protocol.
std::optional<PollError> CephObject::exchange(const std::string& request, std::span<char> reply) {
  const Instant deadline = watchdog::boottime() + kCephReplyTimeout;
  // The socket is empty, so the request fits. A helper that has ended may have left its reason.
  if (::send(socket_.get(), request.data(), request.size(), MSG_NOSIGNAL | MSG_DONTWAIT) < 0 &&
      errno != EPIPE) {
    return unusable(system_error("cannot reach clusterd-rbd", errno).message);
  }
  std::string received;
  while (received.find('\n') == std::string::npos) {
    if (auto failed = receive_more(socket_.get(), deadline, received)) return failed;
  }
  const std::string line = received.substr(0, received.find('\n'));
  if (line != "ok") {
    return PollError{line.starts_with("lost ") ? PollFailure::io_error : PollFailure::unusable,
                     line.substr(line.find(' ') + 1)};
  }
  received.erase(0, line.size() + 1);
  while (received.size() < reply.size()) {
    if (auto failed = receive_more(socket_.get(), deadline, received)) return failed;
  }
  std::copy_n(received.begin(), reply.size(), reply.begin());
  return std::nullopt;
}

}  // namespace clusterd::storage
