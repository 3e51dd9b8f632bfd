// HeartbeatWriter writes this node's heartbeats to shared storage and reports the heartbeats of the
// other nodes to the daemon. It also hosts the RenewerService, whose pings the heartbeats carry.
//
// It runs in its own process, because not even SIGKILL can interrupt I/O on storage that hangs. A
// killed daemon with such a thread would keep its sockets and locks, so the other nodes would wait
// for it and no new daemon could start. This process also keeps writing while the daemon restarts.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"
#include "fencing/storage/heartbeat_protocol.h"
#include "fencing/storage/renewer_service.h"

namespace clusterd::storage {

class HeartbeatWriter {
 public:
  // Listens on the path `options.socket`, and resumes the saved request if there is one. Fails if
  // the socket cannot be created.
  [[nodiscard]] static Result<std::unique_ptr<HeartbeatWriter>> create(RenewerOptions options);
  // Does not wait for I/O in progress.
  ~HeartbeatWriter();
  HeartbeatWriter(const HeartbeatWriter&) = delete;
  HeartbeatWriter& operator=(const HeartbeatWriter&) = delete;

  // Waits up to `timeout` for a connection, a request or a ping, and processes it.
  // Returns false if the socket was removed or replaced, so that no daemon can connect any more.
  bool run_once(Duration timeout);

 private:
  struct Connection;  // shared with the threads
  struct Poller;      // the state of one storage, shared with its thread

  HeartbeatWriter(std::string socket, Descriptor listener, std::shared_ptr<RenewerService> renewer);
  void accept_client();
  void receive_request();
  void apply_request(const HeartbeatRequest& request);
  static void run_poller(const std::shared_ptr<Poller>& poller,
                         const std::shared_ptr<Connection>& connection, RenewerService& renewer);

  const std::string socket_;
  Descriptor listener_;
  std::shared_ptr<Connection> connection_;
  std::shared_ptr<RenewerService> renewer_;
  Instant next_ping_ = Instant::max();
  Instant next_report_;
  std::map<std::string, std::shared_ptr<Poller>> pollers_;  // by storage
};

}  // namespace clusterd::storage
