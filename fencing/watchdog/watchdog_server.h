// WatchdogServer feeds this node's watchdog until the end of the lease: a deadline that the daemon
// and clusterd-heartbeat keep extending while enough nodes respond to them (R20).
//
// It runs in its own small process that never blocks, so the daemon can hang, crash or be replaced
// while the lease is valid. Requests carry an absolute deadline instead of "feed now", so a delayed
// request cannot extend the lease. If the hardware does not fire after the lease, the server resets
// the host in software.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "clusterd/os/descriptor.h"
#include "fencing/watchdog/boottime.h"
#include "fencing/watchdog/counter_check.h"
#include "fencing/watchdog/software_reset.h"
#include "fencing/watchdog/watchdog_device.h"
#include "fencing/watchdog/watchdog_protocol.h"

namespace clusterd::watchdog {

struct WatchdogServerOptions {
  std::string socket = kWatchdogSocket;
  std::string reason_file = kResetReason;   // stores the cause of a reset for the next boot
  SoftwareReset* software_reset = nullptr;  // must outlive the server
  FakeDriver fake_driver{};
};

class WatchdogServer {
 public:
  // Fails if the socket cannot be created. The device is opened by the daemon's first request. If
  // an earlier server has left it open, it is opened at once while that lease lasts, and later by a
  // renewal from clusterd-heartbeat.
  [[nodiscard]] static Result<std::unique_ptr<WatchdogServer>> create(
      WatchdogServerOptions options);
  WatchdogServer(const WatchdogServer&) = delete;
  WatchdogServer& operator=(const WatchdogServer&) = delete;

  // Waits up to `timeout` for requests, processes them, and feeds the watchdog if that is due.
  // Returns false once the watchdog has been closed cleanly, so that the process can safely exit.
  bool run_once(Duration timeout);

 private:
  struct Client {
    Descriptor socket;
    std::uint64_t last_request = 0;
  };

  // The hardware's timer, which also runs while no server has the device open.
  struct Countdown {
    Instant fed;  // on CLOCK_MONOTONIC, which stops with the hardware while the host is suspended
    std::chrono::seconds timeout;
    bool missed = false;  // the reason file records that the hardware is overdue
  };

  WatchdogServer(WatchdogServerOptions options, int listener);
  // Holds `request_`, deadline() and `countdown_` while the device is open, for the next server.
  [[nodiscard]] std::string request_file() const { return options_.socket + ".request"; }
  void save_request() const;
  void remove_request() const;
  void accept_client();
  void receive_requests(int client);
  void apply_request(const WatchdogRequest& request);
  [[nodiscard]] Instant deadline() const;
  void open();
  void close();
  void feed();
  // Distrusts a counter that is stuck. Returns true if that check needs a feed to be omitted.
  [[nodiscard]] bool check_counter();
  void reset_if_overdue();
  void send_status(int client, std::uint64_t number) const;
  void broadcast_status();
  void record_reset(bool imminent);

  const WatchdogServerOptions options_;
  std::unique_ptr<WatchdogDevice> device_;
  Descriptor listener_;
  std::map<int, Client> clients_;  // by descriptor
  bool unstoppable_ =
      false;              // the device could not be stopped, so it is fed regardless of the lease
  bool expired_ = false;  // the lease has expired, and the reset is imminent
  bool closed_ = false;   // the device was closed cleanly and has not been reopened
  bool resumes_ = false;  // `request_` is that of an earlier server, which left the device open
  WatchdogRequest request_;
  Instant extended_;  // the latest deadline of the requests with `extend_only`
  Instant next_feed_;
  std::optional<Countdown> countdown_;  // unset unless the watchdog is armed
  CounterCheck counter_check_;
  std::string reset_problem_;  // why the last reset in software has failed
  std::string identity_;       // of the device that was opened last
  std::string unsafe_;
  std::string problem_;
  struct ReasonWriter;
  std::shared_ptr<ReasonWriter> reason_writer_;
};

}  // namespace clusterd::watchdog
