// WatchdogClient implements the Watchdog port through a connection to clusterd-watchdog.
#pragma once

#include <optional>
#include <string>

#include "clusterd/os/packet_socket.h"
#include "clusterd/ports/sink.h"
#include "clusterd/ports/watchdog.h"
#include "fencing/watchdog/watchdog_protocol.h"

namespace clusterd::watchdog {

struct WatchdogClientOptions {
  std::string device;  // such as /dev/watchdog; empty if this node has none
  std::string boot;    // the current boot id
  std::string unsafe;  // why no watchdog can reliably reset this host; usually empty
  Duration ring{0};    // the time that Corosync needs to form a membership after a node fails
  std::string socket = kWatchdogSocket;
  std::string reason_file = kResetReason;
};

class WatchdogClient final : public Watchdog {
 public:
  WatchdogClient(Loop& loop, Sink<WatchdogEvent>& events, WatchdogClientOptions options);
  WatchdogClient(const WatchdogClient&) = delete;
  WatchdogClient& operator=(const WatchdogClient&) = delete;

  // Updates `ring` after Corosync has been reconfigured. Posts an event if it has changed.
  void set_ring(Duration ring);
  void renew(const RenewWatchdog& request) override;
  void close() override;

 private:
  void connected();
  void disconnected(const std::string& why);
  void receive(std::string_view packet);
  void send(WatchdogRequest request);
  void post_status(const WatchdogReply& reply);

  Sink<WatchdogEvent>& events_;
  const WatchdogClientOptions options_;
  std::string last_reset_;
  // The server exits after a close, and the next one would have to open the device to learn this.
  std::string unsafe_ = options_.unsafe;
  PacketClient connection_;
  std::uint64_t sent_ = 0;
  std::uint64_t closed_ = 0;                // the number of the last close request
  std::optional<WatchdogRequest> request_;  // the request in force; resent after a reconnect
  std::optional<WatchdogReply> last_;       // the status that was posted last
  Duration ring_;
  std::string unreachable_;  // the connection error that was posted last
};

}  // namespace clusterd::watchdog
