// ControlClient: clusterctl's end of a control connection. Every call blocks until its timeout.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "clusterd/adapters/control/protocol.h"
#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::control {

class ControlClient {
 public:
  // Connects to the daemon whose sockets are in `run_dir`, and waits for its greeting. Fails, with
  // nothing sent, if no daemon listens, if the listener does not run as root, if it does not
  // respond within `timeout`, or if it rejects the connection.
  [[nodiscard]] static Result<std::unique_ptr<ControlClient>> connect(
      const std::string& run_dir, Duration timeout = Duration(5'000));

  // Sends the connection's only request. Fails if the request is too large or is not sent within
  // `timeout`. An early close by the daemon is no failure here: receive() returns its reason.
  [[nodiscard]] Status send(const ControlRequest& request, Duration timeout);
  // Returns the next reply, or nullopt if none arrives within `timeout`. Fails if the connection
  // is closed. Without a reply it is unknown whether the request took effect.
  [[nodiscard]] Result<std::optional<ControlReply>> receive(Duration timeout);

 private:
  explicit ControlClient(Descriptor socket) : socket_(std::move(socket)) {}
  [[nodiscard]] Status open(const std::string& run_dir, Duration timeout);

  const Descriptor socket_;
  MessageReader input_{kMaxBody};
};

}  // namespace clusterd::control
