#include "clusterd/adapters/control/control_server.h"

#include <poll.h>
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

#include "clusterd/base/overloaded.h"
#include "clusterd/notices/daemon.h"
#include "clusterd/os/start_thread.h"

namespace clusterd::control {
namespace {

constexpr std::size_t kMiB = 1024 * 1024;
// The size of one read, and what every connection may buffer regardless of the limits of its role.
constexpr std::size_t kChunk = 64 * 1024;
// The pause after a failed accept(). The socket stays readable, so retrying at once would spin.
constexpr Duration kAcceptRetry{100};
constexpr Duration kLookupPollInterval{20};

}  // namespace

ClientClass class_of(Role role) {
  if (role == Role::administrator) return ClientClass::administrator;
  return role == Role::operator_ ? ClientClass::operator_ : ClientClass::reader;
}

RoleLimits limits_of(ClientClass client_class) {
  switch (client_class) {
    case ClientClass::root:
      return {256, 256, kMaxBody, 256 * kMiB, 256 * kMiB};
    case ClientClass::administrator:
      return {64, 128, kMaxBody, 128 * kMiB, 256 * kMiB};
    case ClientClass::operator_:
    case ClientClass::reader:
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
  enum class Phase {
    receiving,  // the request is incomplete
    handling,   // the daemon has the request and has not sent its final reply
    flushing,   // the final reply is in the output
  };

  Connection(ClientId client, ClientSocket socket, const ControlPeer& from)
      : id(client),
        fd(std::move(socket)),
        peer(from),
        input(limits_of(from.client_class).request_bytes) {}

  const ClientId id;
  ClientSocket fd;
  const ControlPeer peer;
  Phase phase = Phase::receiving;
  RequestKind kind = RequestKind::state_query;  // valid from Connection::Phase::handling on
  bool closing = false;
  MessageReader input;
  std::deque<std::string> output;
  std::size_t sent = 0;      // bytes of output.front()
  std::size_t buffered = 0;  // bytes of the request and of the output
  std::optional<Clock::time_point> deadline;
};

ControlServer::ControlServer(ControlServerOptions options, ControlHandlers handlers)
    : options_(std::move(options)),
      handlers_(std::move(handlers)),
      next_client_(options_.first_client) {}

ControlServer::~ControlServer() {
  stop();
}

Status ControlServer::start() {
  const auto address = socket_address(options_.path);
  if (!address) return address.error();
  const char* path = options_.path.c_str();
  const gid_t group = options_.admin_only ? group_id(options_.group).value_or(0) : 0;
  listener_ =
      ClientSocket(Descriptor(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)));
  const auto* name = reinterpret_cast<const sockaddr*>(&address.value());
  // No client can connect before listen(), so the mode that bind() chooses does not matter.
  const bool listening =
      replies_.fd() >= 0 && listener_ && (::unlink(path) == 0 || errno == ENOENT) &&
      ::bind(listener_.get(), name, sizeof(sockaddr_un)) == 0 && ::chown(path, 0, group) == 0 &&
      ::chmod(path, options_.admin_only ? 0660 : 0666) == 0 &&
      ::listen(listener_.get(), SOMAXCONN) == 0;
  if (!listening) {
    return Error{"cannot create the control socket " + options_.path + ": " +
                 std::generic_category().message(errno)};
  }
  thread_ = start_thread_without_signals([this] { run(); });
  return ok_status();
}

void ControlServer::stop() {
  stopping_ = true;
  replies_.wake();
  if (thread_.joinable()) thread_.join();
  listener_.close();
}

void ControlServer::reply(ClientId client, const ControlReply& reply) {
  if (stopping_) return;
  Outgoing outgoing{client, encode(reply), !reply.more};
  if (outgoing.message.size() > kHeaderSize + kMaxBody) {
    const ControlReply too_large{ReplyCode::rejected,
                                 {notice::control_reply_too_large(Bytes{kMaxBody})}};
    outgoing = {client, encode(too_large), true};
  }
  replies_.post(std::move(outgoing));
}

void ControlServer::run() {
  // On Linux this affects only the calling thread. The main loop keeps its higher priority.
  if (!options_.admin_only) ::setpriority(PRIO_PROCESS, 0, 0);
  while (!stopping_) wait_and_serve();
  take_replies();
  arrivals_.clear();
  connections_.clear();
  client_count_ = 0;
}

// Each call reads and writes a bounded amount for each connection, so no client starves the others.
void ControlServer::wait_and_serve() {
  const bool accepting = Clock::now() >= accept_after_;
  std::optional<Clock::time_point> due;
  if (!accepting) due = accept_after_;
  if (!arrivals_.empty()) due = Clock::now() + kLookupPollInterval;
  std::vector<pollfd> fds{{replies_.fd(), POLLIN, 0},
                          {accepting ? listener_.get() : -1, POLLIN, 0}};
  for (const auto& [id, connection] : connections_) {
    const int events = (connection->phase == Connection::Phase::receiving ? POLLIN : 0) |
                       (connection->output.empty() ? 0 : POLLOUT);
    fds.push_back({connection->fd.get(), static_cast<short>(events), 0});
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
      drop(*connection, connection->phase == Connection::Phase::receiving
                            ? notice::control_request_timeout()
                            : notice::control_reply_timeout());
    }
  }
  take_replies();
  close_finished();
  if (fds[1].revents != 0) accept_one();
  admit_identified();
  close_finished();
}

void ControlServer::accept_one() {
  ClientSocket fd(
      Descriptor(::accept4(listener_.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC)));
  if (!fd) {
    if (errno != EAGAIN && errno != ECONNABORTED) accept_after_ = Clock::now() + kAcceptRetry;
    return;
  }
  ucred credentials{};
  socklen_t size = sizeof credentials;
  if (::getsockopt(fd.get(), SOL_SOCKET, SO_PEERCRED, &credentials, &size) != 0) return;
  arrivals_.push_back(
      {std::move(fd), credentials,
       std::make_shared<GroupWatch>(credentials.uid, credentials.gid, options_.has_member)});
}

void ControlServer::admit_identified() {
  for (Arrival& arrival : std::exchange(arrivals_, {})) {
    if (const auto peer = identify(arrival)) {
      admit(std::move(arrival.fd), *peer);
    } else {
      arrivals_.push_back(std::move(arrival));
    }
  }
}

void ControlServer::admit(ClientSocket fd, const ControlPeer& peer) {
  const bool admitted = has_room_for(peer);
  const ClientId id = std::exchange(next_client_, next_client_.next());
  Connection& connection =
      *(connections_[id] = std::make_unique<Connection>(id, std::move(fd), peer));
  if (!admitted) {
    return reject(connection, ClientFault::too_many_clients,
                  notice::control_too_many_connections(peer.uid));
  }
  enqueue(connection, encode(ControlReply{.more = true}));
  connection.deadline = Clock::now() + options_.request_timeout;
}

// Returns nullopt while the name service has yet to confirm the client's group.
std::optional<ControlPeer> ControlServer::identify(const Arrival& arrival) const {
  const auto [pid, uid, gid] = arrival.credentials;
  Principal principal{.name = user_of(uid, pid), .source = "socket, pid " + std::to_string(pid)};
  if (uid == 0) {
    principal.bindings.push_back({Role::administrator});
    principal.current_bindings = [bindings = principal.bindings] { return bindings; };
    return ControlPeer{uid, pid, ClientClass::root, principal};
  }
  const auto bindings_of = [this](const std::set<std::string>& groups) {
    std::map<std::string, RoleBinding> roles;
    if (handlers_.declared_groups) roles = handlers_.declared_groups();
    roles[kOperatorGroup] = {Role::operator_};
    roles[options_.group] = {Role::administrator};
    std::vector<RoleBinding> bindings;
    for (const std::string& group : groups) {
      if (roles.contains(group)) bindings.push_back(roles.at(group));
    }
    return bindings;
  };
  principal.current_bindings = [bindings_of, watch = arrival.groups] {
    return bindings_of(watch->current());
  };
  // A client that claims no role does not depend on the name service.
  if (!bindings_of(groups_of(uid, gid)).empty()) {
    principal.bindings = principal.current_bindings();
    if (arrival.groups->awaits_first_answer()) return std::nullopt;
  }
  return ControlPeer{uid, pid, class_of(principal.role()), principal};
}

bool ControlServer::has_room_for(const ControlPeer& peer) const {
  std::size_t of_role = 0;
  std::size_t of_uid = 0;
  for (const auto& [id, other] : connections_) {
    if (other->peer.client_class != peer.client_class) continue;
    ++of_role;
    if (other->peer.uid == peer.uid) ++of_uid;
  }
  const RoleLimits limits = limits_of(peer.client_class);
  return of_role < limits.connections && of_uid < limits.connections_per_uid;
}

bool ControlServer::may_buffer(const Connection& connection, std::size_t more) const {
  if (connection.buffered + more <= kChunk) return true;
  std::size_t of_role = 0;
  std::size_t of_uid = 0;
  for (const auto& [id, other] : connections_) {
    if (other->closing || other->peer.client_class != connection.peer.client_class) continue;
    of_role += other->buffered;
    if (other->peer.uid == connection.peer.uid) of_uid += other->buffered;
  }
  const RoleLimits limits = limits_of(connection.peer.client_class);
  return of_role < limits.buffered_bytes && of_uid < limits.buffered_bytes_per_uid;
}

void ControlServer::read_from(Connection& connection) {
  std::array<char, kChunk> buffer;
  const std::size_t wanted = std::min(buffer.size(), connection.input.missing());
  const std::optional<ssize_t> received = connection.fd.receive({buffer.data(), wanted});
  if (!received) {
    return reject(connection, ClientFault::malformed, notice::control_descriptor_passed());
  }
  const ssize_t got = *received;
  if (got < 0 && errno == EAGAIN) return;
  if (got <= 0) {
    connection.closing = true;
    return;
  }
  const auto size = static_cast<std::size_t>(got);
  if (!may_buffer(connection, size)) {
    return reject(connection, ClientFault::too_many_clients, notice::control_buffers_full());
  }
  connection.buffered += size;
  const auto on_error = [&](FramingError error) {
    if (error != FramingError::too_large) {
      return reject(connection, ClientFault::malformed, notice::control_protocol_mismatch());
    }
    const Bytes limit{limits_of(connection.peer.client_class).request_bytes};
    reject(connection, ClientFault::malformed,
           notice::control_request_too_large(limit, connection.peer.uid, options_.group));
  };
  std::visit(overloaded{[](const MessageReader::Incomplete&) {},
                        [&](const MessageReader::Complete& message) {
                          dispatch(connection, message.body);
                        },
                        on_error},
             connection.input.append({buffer.data(), size}));
}

void ControlServer::dispatch(Connection& connection, std::string_view body) {
  auto request = decode_request(body);
  if (!request) {
    return reject(connection, ClientFault::malformed, notice::control_request_undecodable());
  }
  connection.phase = Connection::Phase::handling;
  connection.kind = classify(*request).kind;
  connection.deadline.reset();
  handlers_.on_request(connection.id, connection.peer, std::move(*request));
}

void ControlServer::take_replies() {
  for (Outgoing& reply : replies_.take()) {
    const auto found = connections_.find(reply.client);
    if (found == connections_.end()) continue;
    Connection& connection = *found->second;
    if (connection.closing || connection.phase != Connection::Phase::handling) continue;
    if (reply.last) connection.phase = Connection::Phase::flushing;
    // A reply that cannot be buffered closes the connection. A rejection would be misleading,
    // because the request may have taken effect.
    if (may_buffer(connection, reply.message.size())) {
      enqueue(connection, std::move(reply.message));
    } else {
      drop(connection, notice::control_too_many_unread_replies());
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
  const ssize_t sent = ::send(connection.fd.get(), message.data() + connection.sent,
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
  if (connection.phase == Connection::Phase::handling) connection.deadline.reset();
  if (connection.phase == Connection::Phase::flushing) connection.closing = true;
}

void ControlServer::reject(Connection& connection, ClientFault fault, const Notice& reason) {
  handlers_.on_rejected(connection.peer, fault, reason);
  connection.phase = Connection::Phase::flushing;
  const bool temporary = fault == ClientFault::too_many_clients;
  enqueue(connection,
          encode(ControlReply{temporary ? ReplyCode::unavailable : ReplyCode::rejected, {reason}}));
}

void ControlServer::drop(Connection& connection, const Notice& reason) {
  handlers_.on_rejected(connection.peer, ClientFault::slow_client, reason);
  connection.closing = true;
}

void ControlServer::close_finished() {
  std::erase_if(connections_, [this](const auto& entry) {
    const Connection& connection = *entry.second;
    if (connection.closing && connection.phase == Connection::Phase::handling) {
      handlers_.on_gone(connection.id, connection.peer, connection.kind);
    }
    return connection.closing;
  });
  client_count_ = connections_.size();
}

}  // namespace clusterd::control
