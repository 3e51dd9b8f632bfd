// Simulates one host's hardware watchdog, and the watchdog server that feeds it for the daemon.
//
// The hardware has its own clock. It keeps counting while the host is frozen and resets the host,
// but sometimes only at its second expiry. The server freezes with the host, possibly between
// checking its lease and feeding the device. If the hardware is broken, the server resets the host.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "clusterd/ports/watchdog.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

struct SimWatchdogOptions {
  bool present = false;
  std::string unsafe;    // if not empty, why the device cannot be relied on
  bool allowed = false;  // the configuration accepts an unsafe device
  Duration ring{0};      // the time that Corosync needs to form a new ring
};

class SimWatchdog final : public Watchdog {
 public:
  using Post = std::function<void(Event)>;
  struct Hooks {
    std::function<Instant()> clock;  // the host's clock, which keeps running while it is frozen
    std::function<void()> reset;
    std::function<void()> freeze;
    std::function<void()> thaw;
  };

  SimWatchdog(SimEnv& env, SimHost& host, SimWatchdogOptions options, Hooks hooks)
      : env_(env), host_(host), options_(std::move(options)), hooks_(std::move(hooks)) {}

  // Returns the port for a daemon that is starting, or nullptr if this host has no watchdog.
  [[nodiscard]] Watchdog* connect(Post post);
  void disconnect() { post_ = {}; }
  void power_cut();

  void renew(const RenewWatchdog& request) override;
  void close() override;
  // Postpones the deadline if the device is open, as clusterd-heartbeat does.
  void extend(Instant until);

  // Kills the server and restarts it after `away`. The hardware keeps counting.
  void kill_server(SimTime away);
  // Arranges the worst case: at the end of the lease, the host freezes between the server's last
  // lease check and the feed, and thaws just before the hardware fires.
  void freeze_before_last_feed() { feeds_late_ = true; }
  // Fixes the delay of the reset after the timeout, in thousandths of it. The default is random.
  void set_latency(std::int64_t thousandths) { latency_ = thousandths; }

  enum class Hardware {
    sound,
    never_fires,
    // Fires only if the host is frozen or has no server when the reset in software is due, because
    // R20 assumes one of the two resets. The reason file is lost, so the device stays trusted.
    fires_as_last_resort,
  };
  void set_hardware(Hardware hardware) { hardware_ = hardware; }
  // Stops the hardware's counter, which the server then reports.
  void stop_counter();

 private:
  void report(const std::string& problem = "");
  [[nodiscard]] Instant deadline() const;
  void open();
  void check_lease();
  void feed();
  void expire();
  void reset_if_overdue();
  void fire(bool in_software = false);

  SimEnv& env_;
  SimHost& host_;
  SimWatchdogOptions options_;
  Hooks hooks_;
  Post post_;
  RenewWatchdog request_;
  Instant extended_;
  bool counting_ = false;     // the hardware timer is running
  bool open_ = false;         // the server has the device open
  bool server_down_ = false;  // the server is not running
  Duration timeout_{0};
  std::uint64_t fed_ = 0;     // identifies the current countdown
  std::uint64_t server_ = 0;  // identifies the current server process
  bool feeds_late_ = false;
  SimTime fires_{0};  // the time of the reset, unless the device is fed again
  std::optional<std::int64_t> latency_;
  std::string last_reset_;
  bool missed_reset_ = false;
  Hardware hardware_ = Hardware::sound;
  std::optional<SimTime> overdue_;  // the time of the reset in software, unless the device is fed
};

}  // namespace clusterd::sim
