#include "clusterd/adapters/control/control_server.h"

#include <poll.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <optional>
#include <system_error>
#include <utility>

#include "clusterd/adapters/control/peer_rights.h"
#include "clusterd/adapters/process/start_thread.h"
#include "clusterd/base/overloaded.h"

namespace clusterd {
namespace {

constexpr std::size_t kMiB = 1024 * 1024;
// The size of one read, and what every connection may buffer regardless of the limits of its role.
constexpr std::size_t kChunk = 64 * 1024;
// accept() fails while the process has no descriptors or memory, and the socket stays readable.
constexpr Duration kAcceptRetry{100};

enum class Phase {
  receiving,  // the request is incomplete
  handling,   // the daemon has the request and has not sent its final reply
  flushing,   // the final reply is in the output
};

std::string user_text(const ControlPeer& peer) {
  return "uid " + std::to_string(peer.uid);
}

}  // namespace

RoleLimits limits_of(Role role) {
  switch (role) {
    case Role::root:
      return {256, 256, control::kMaxBody, 256 * kMiB, 256 * kMiB};
    case Role::administrator:
      return {64, 128, control::kMaxBody, 128 * kMiB, 256 * kMiB};
    case Role::user:
      break;
  }
  return {16, 128, kChunk, 16 * kMiB, 64 * kMiB};
}

const char* name_of(ClientFault fault) {
  switch (fault) {
    case ClientFault::not_permitted:
      return "not_permitted";
    case ClientFault::too_many_clients:
      return "too_many_clients";
    case ClientFault::slow_client:
      return "slow_client";
    case ClientFault::malformed:
      break;
  }
  return "malformed";
}

struct ControlServer::Connection {
  Connection(ClientId client, int socket, const ControlPeer& from)
      : id(client), fd(socket), peer(from), input(limits_of(from.role).request_bytes) {}
  ~Connection() { ::close(fd); }
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  const ClientId id;
  const int fd;
  const ControlPeer peer;
  Phase phase = Phase::receiving;
  RequestKind kind = RequestKind::state_query;  // valid from Phase::handling on
  bool closing = false;
  control::MessageReader input;
  std::deque<std::string> output;
  std::size_t sent = 0;      // bytes of output.front()
  std::size_t buffered = 0;  // bytes of the request and of the output
  std::optional<Clock::time_point> deadline;
};

ControlServer::ControlServer(ControlServerOptions options, ControlHandlers handlers)
    : options_(std::move(options)),
      handlers_(std::move(handlers)),
      wake_fd_(::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      next_client_(options_.first_client) {}

ControlServer::~ControlServer() {
  stop();
  if (wake_fd_ >= 0) ::close(wake_fd_);
}

Status ControlServer::start() {
  const auto address = control::socket_address(options_.path);
  if (!address) return address.error();
  const char* path = options_.path.c_str();
  const gid_t group = options_.admin_only ? group_id(options_.group).value_or(0) : 0;
  listener_ = ::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  // No client can connect before listen(), so the mode that bind() chooses does not matter.
  const bool listening =
      wake_fd_ >= 0 && listener_ >= 0 && (::unlink(path) == 0 || errno == ENOENT) &&
      ::bind(listener_, reinterpret_cast<const sockaddr*>(&address.value()), sizeof(sockaddr_un)) ==
          0 &&
      ::chown(path, 0, group) == 0 && ::chmod(path, options_.admin_only ? 0660 : 0666) == 0 &&
      ::listen(listener_, SOMAXCONN) == 0;
  if (!listening) {
    return Error{"cannot create the control socket " + options_.path + ": " +
                 std::generic_category().message(errno)};
  }
  thread_ = start_thread_without_signals([this] { run(); });
  return ok_status();
}

void ControlServer::stop() {
  stopping_ = true;
  wake();
  if (thread_.joinable()) thread_.join();
  if (listener_ >= 0) ::close(std::exchange(listener_, -1));
}

void ControlServer::wake() const {
  const std::uint64_t one = 1;
  // The write fails only if the counter is full, and then the thread wakes up anyway.
  [[maybe_unused]] const ssize_t written = ::write(wake_fd_, &one, sizeof one);
}

void ControlServer::reply(ClientId client, const ControlReply& reply) {
  if (stopping_) return;
  Outgoing outgoing{client, control::encode(reply), !reply.more};
  if (outgoing.message.size() > control::kHeaderSize + control::kMaxBody) {
    const ControlReply too_large{ReplyCode::refused,
                                 "the reply exceeds the limit of 65 MiB: request less data"};
    outgoing = {client, control::encode(too_large), true};
  }
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    replies_.push_back(std::move(outgoing));
  }
  wake();
}

void ControlServer::run() {
  // On Linux this affects only the calling thread. The main loop keeps its higher priority.
  if (!options_.admin_only) ::setpriority(PRIO_PROCESS, 0, 0);
  while (!stopping_) wait_and_serve();
  take_replies();
  connections_.clear();
  client_count_ = 0;
}

// One round gives each connection one read and one write, so no client can keep the thread.
void ControlServer::wait_and_serve() {
  const bool accepting = Clock::now() >= accept_after_;
  std::optional<Clock::time_point> due;
  if (!accepting) due = accept_after_;
  std::vector<pollfd> fds{{wake_fd_, POLLIN, 0}, {accepting ? listener_ : -1, POLLIN, 0}};
  for (const auto& [id, connection] : connections_) {
    const int events = (connection->phase == Phase::receiving ? POLLIN : 0) |
                       (connection->output.empty() ? 0 : POLLOUT);
    fds.push_back({connection->fd, static_cast<short>(events), 0});
    if (connection->deadline && (!due || connection->deadline < due)) due = connection->deadline;
  }
  const auto left = due ? std::chrono::ceil<Duration>(*due - Clock::now()).count() : 0;
  ::poll(fds.data(), fds.size(), due ? static_cast<int>(std::max<Duration::rep>(left, 0)) : -1);
  const auto now = Clock::now();
  auto polled = fds.begin() + 2;
  for (const auto& [id, connection] : connections_) {
    const short events = (polled++)->revents;
    if ((events & POLLOUT) != 0) write_to(*connection);
    if ((events & POLLIN) != 0) {
      read_from(*connection);
    } else if ((events & (POLLHUP | POLLERR)) != 0) {
      connection->closing = true;
    }
    if (!connection->closing && connection->deadline && *connection->deadline <= now) {
      drop(*connection, connection->phase == Phase::receiving
                            ? "the client did not send a complete request in time"
                            : "the client did not read its reply in time");
    }
  }
  take_replies();
  close_finished();
  if (fds[1].revents != 0) accept_one();
  close_finished();
}

void ControlServer::accept_one() {
  const int fd = ::accept4(listener_, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
  if (fd < 0) {
    if (errno != EAGAIN && errno != ECONNABORTED) accept_after_ = Clock::now() + kAcceptRetry;
    return;
  }
  ucred credentials{};
  socklen_t size = sizeof credentials;
  if (::getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &credentials, &size) != 0) {
    ::close(fd);
    return;
  }
  const ControlPeer peer{credentials.uid, credentials.pid,
                         role_of(credentials.uid, credentials.gid, options_.group)};
  const bool admitted = has_room_for(peer);
  const ClientId id = std::exchange(next_client_, next_client_.next());
  Connection& connection = *(connections_[id] = std::make_unique<Connection>(id, fd, peer));
  if (!admitted) {
    return reject(connection, ClientFault::too_many_clients,
                  "clusterd has too many connections from " + user_text(peer) +
                      " or from users with the same rights: try again later");
  }
  enqueue(connection, control::encode(ControlReply{.more = true}));
  connection.deadline = Clock::now() + options_.request_timeout;
}

bool ControlServer::has_room_for(const ControlPeer& peer) const {
  std::size_t of_role = 0;
  std::size_t of_uid = 0;
  for (const auto& [id, other] : connections_) {
    if (other->peer.role != peer.role) continue;
    ++of_role;
    if (other->peer.uid == peer.uid) ++of_uid;
  }
  const RoleLimits limits = limits_of(peer.role);
  return of_role < limits.connections && of_uid < limits.connections_per_uid;
}

bool ControlServer::may_buffer(const Connection& connection, std::size_t more) const {
  if (connection.buffered + more <= kChunk) return true;
  std::size_t of_role = 0;
  std::size_t of_uid = 0;
  for (const auto& [id, other] : connections_) {
    if (other->closing || other->peer.role != connection.peer.role) continue;
    of_role += other->buffered;
    if (other->peer.uid == connection.peer.uid) of_uid += other->buffered;
  }
  const RoleLimits limits = limits_of(connection.peer.role);
  return of_role < limits.buffered_bytes && of_uid < limits.buffered_bytes_per_uid;
}

void ControlServer::read_from(Connection& connection) {
  std::array<char, kChunk> buffer;
  const std::size_t wanted = std::min(buffer.size(), connection.input.missing());
  const ssize_t got = ::recv(connection.fd, buffer.data(), wanted, 0);
  if (got < 0 && errno == EAGAIN) return;
  if (got <= 0) {
    connection.closing = true;
    return;
  }
  const auto size = static_cast<std::size_t>(got);
  if (!may_buffer(connection, size)) {
    return reject(connection, ClientFault::too_many_clients,
                  "clusterd holds too much data for other large requests: try again later");
  }
  connection.buffered += size;
  const auto on_error = [&](control::FramingError error) {
    if (error != control::FramingError::too_large) {
      return reject(connection, ClientFault::malformed,
                    "the request is not in this daemon's control protocol: use the clusterctl of "
                    "the same release");
    }
    reject(connection, ClientFault::malformed,
           "the request exceeds the " +
               std::to_string(limits_of(connection.peer.role).request_bytes) + " bytes that " +
               user_text(connection.peer) + " may send. Only root and members of the group " +
               options_.group + " may send a configuration");
  };
  std::visit(overloaded{[](const control::MessageReader::Incomplete&) {},
                        [&](const control::MessageReader::Complete& message) {
                          dispatch(connection, message.body);
                        },
                        on_error},
             connection.input.append({buffer.data(), size}));
}

void ControlServer::dispatch(Connection& connection, std::string_view body) {
  auto request = control::decode_request(body);
  if (!request) {
    return reject(connection, ClientFault::malformed,
                  "the request cannot be decoded: use the clusterctl of the same release");
  }
  if (!is_permitted(connection.peer.role, *request)) {
    return reject(connection, ClientFault::not_permitted,
                  "permission denied for " + user_text(connection.peer) +
                      ": run this command as root or as a member of the group " + options_.group);
  }
  connection.phase = Phase::handling;
  connection.kind = classify(*request).kind;
  connection.deadline.reset();
  handlers_.on_request(connection.id, connection.peer, std::move(*request));
}

void ControlServer::take_replies() {
  std::uint64_t count = 0;
  [[maybe_unused]] const ssize_t got = ::read(wake_fd_, &count, sizeof count);
  std::vector<Outgoing> replies;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    replies.swap(replies_);
  }
  for (Outgoing& reply : replies) {
    const auto found = connections_.find(reply.client);
    if (found == connections_.end()) continue;
    Connection& connection = *found->second;
    if (connection.closing || connection.phase != Phase::handling) continue;
    if (reply.last) connection.phase = Phase::flushing;
    // Not replaced by a rejection: the request may have taken effect.
    if (may_buffer(connection, reply.message.size())) {
      enqueue(connection, std::move(reply.message));
    } else {
      drop(connection, "too many replies are waiting to be read");
    }
  }
}

void ControlServer::enqueue(Connection& connection, std::string message) {
  if (connection.output.empty()) connection.deadline = Clock::now() + options_.reply_timeout;
  connection.buffered += message.size();
  connection.output.push_back(std::move(message));
  write_to(connection);
}

void ControlServer::write_to(Connection& connection) {
  const std::string& message = connection.output.front();
  const ssize_t sent = ::send(connection.fd, message.data() + connection.sent,
                              message.size() - connection.sent, MSG_NOSIGNAL);
  if (sent < 0) {
    if (errno != EAGAIN) connection.closing = true;
    return;
  }
  connection.sent += static_cast<std::size_t>(sent);
  if (connection.sent < message.size()) return;
  connection.buffered -= std::exchange(connection.sent, 0);
  connection.output.pop_front();
  if (!connection.output.empty()) return;
  if (connection.phase == Phase::handling) connection.deadline.reset();
  if (connection.phase == Phase::flushing) connection.closing = true;
}

void ControlServer::reject(Connection& connection, ClientFault fault, const std::string& reason) {
  handlers_.on_rejected(connection.peer, fault, reason);
  connection.phase = Phase::flushing;
  const bool temporary = fault == ClientFault::too_many_clients;
  enqueue(connection, control::encode(ControlReply{
                          temporary ? ReplyCode::unavailable : ReplyCode::refused, reason}));
}

void ControlServer::drop(Connection& connection, const std::string& reason) {
  handlers_.on_rejected(connection.peer, ClientFault::slow_client, reason);
  connection.closing = true;
}

void ControlServer::close_finished() {
  std::erase_if(connections_, [this](const auto& entry) {
    const Connection& connection = *entry.second;
    if (connection.closing && connection.phase == Phase::handling) {
      handlers_.on_gone(connection.id, connection.peer, connection.kind);
    }
    return connection.closing;
  });
  client_count_ = connections_.size();
}

}  // namespace clusterd
