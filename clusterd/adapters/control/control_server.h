// ControlServer: serves one control socket on a thread of its own
// (docs/design/interfaces.md#the-control-socket).
//
// The server identifies each client by SO_PEERCRED, enforces the limits of its role and decodes
// its request. The handler must authorize that request.
#pragma once

#include <sys/socket.h>
#include <sys/types.h>

#include <atomic>
#include <chrono>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/adapters/control/client_socket.h"
#include "clusterd/adapters/control/peer_rights.h"
#include "clusterd/adapters/control/protocol.h"
#include "clusterd/model/api/permission.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/mailbox.h"
#include "clusterd/ports/control.h"

namespace clusterd::control {

// Clients of one class share limits and a query worker. It is their role, except for root.
enum class ClientClass : std::uint8_t { reader, operator_, administrator, root };
[[nodiscard]] ClientClass class_of(Role role);

struct ControlPeer {
  uid_t uid = 0;
  pid_t pid = 0;
  ClientClass client_class = ClientClass::reader;
  Principal principal{};
};

// Each role has its own allowance, so that the clients of one role cannot exhaust another's.
struct RoleLimits {
  std::size_t connections_per_uid;
  std::size_t connections;
  std::size_t request_bytes;
  // Bytes of requests and unread replies. One message may take the total above the limit.
  std::size_t buffered_bytes_per_uid;
  std::size_t buffered_bytes;
};
// Returns the limits of a class, as docs/design/hardening.md lists them.
[[nodiscard]] RoleLimits limits_of(ClientClass client_class);

enum class ClientFault { malformed, not_permitted, too_many_clients, slow_client };
// Returns the `reason` label of clusterd_rejected_messages_total for `fault`.
[[nodiscard]] const char* name_of(ClientFault fault);

struct ControlServerOptions {
  std::string path;  // of the socket; only root may be able to write its directory
  std::string group = kAdministratorGroup;  // its members are administrators
  bool admin_only = false;                  // the socket's mode is 0660 root:group instead of 0666
  ClientId first_client{1};                 // clients are numbered upwards from here
  Duration request_timeout{10'000};         // from the connection to the last byte of the request
  Duration reply_timeout{30'000};           // for the client to read the replies that wait for it
  MembershipLookup has_member = name_service_has_member;
};

// All handlers are called on the server's thread and must not block. They may call reply().
struct ControlHandlers {
  std::function<void(ClientId, const ControlPeer&, ControlRequest)> on_request;
  // The connection was closed before the final reply to its request.
  std::function<void(ClientId, const ControlPeer&, RequestKind)> on_gone;
  std::function<void(const ControlPeer&, ClientFault, const Notice& reason)> on_rejected;
  // Optional. Returns the roles of further groups, by their names. Any thread may call this one.
  std::function<std::map<std::string, RoleBinding>()> declared_groups;
};

class ControlServer final : public Control {
 public:
  ControlServer(ControlServerOptions options, ControlHandlers handlers);
  ~ControlServer() override;
  ControlServer(const ControlServer&) = delete;
  ControlServer& operator=(const ControlServer&) = delete;

  // Creates the socket and starts the thread. An existing socket is replaced, so the caller must
  // hold the lock of lock_host(). Fails if the socket cannot be created. Call it once.
  [[nodiscard]] Status start();
  // Sends as much of the waiting replies as the sockets accept without blocking, and closes all
  // connections. Afterwards no handler is called, and reply() has no effect.
  void stop();

  // May be called from any thread.
  void reply(ClientId client, const ControlReply& reply) override;
  // Returns the number of open connections. May be called from any thread.
  [[nodiscard]] std::size_t clients() const { return client_count_; }

 private:
  using Clock = std::chrono::steady_clock;
  struct Outgoing {
    ClientId client;
    std::string message;
    bool last = false;
  };
  // A client that is connected, but not identified yet.
  struct Arrival {
    ClientSocket fd;
    ucred credentials{};
    std::shared_ptr<GroupWatch> groups{};
  };
  struct Connection;

  void run();
  void wait_and_serve();
  void accept_one();
  void admit_identified();
  void admit(ClientSocket fd, const ControlPeer& peer);
  void read_from(Connection& connection);
  void dispatch(Connection& connection, std::string_view body);
  void take_replies();
  void write_to(Connection& connection);
  void enqueue(Connection& connection, std::string message);
  void reject(Connection& connection, ClientFault fault, const Notice& reason);
  void drop(Connection& connection, const Notice& reason);
  void close_finished();
  [[nodiscard]] std::optional<ControlPeer> identify(const Arrival& arrival) const;
  [[nodiscard]] bool has_room_for(const ControlPeer& peer) const;
  [[nodiscard]] bool may_buffer(const Connection& connection, std::size_t more) const;

  const ControlServerOptions options_;
  const ControlHandlers handlers_;
  ClientSocket listener_;
  // The next four belong to the server's thread.
  std::vector<Arrival> arrivals_;  // each waits for one of the bounded lookups of GroupWatch
  std::map<ClientId, std::unique_ptr<Connection>> connections_;
  ClientId next_client_;
  Clock::time_point accept_after_;
  Mailbox<Outgoing> replies_;
  std::atomic<std::size_t> client_count_ = 0;
  std::atomic<bool> stopping_ = false;
  std::thread thread_;
};

}  // namespace clusterd::control
