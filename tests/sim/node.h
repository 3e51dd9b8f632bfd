// One simulated host with its disk, Corosync, hypervisor and fence agents. It runs the real Driver
// and Controller as a daemon that can be killed, stopped and restarted.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string>

#include "clusterd/runtime/driver.h"
#include "tests/sim/backups.h"
#include "tests/sim/census.h"
#include "tests/sim/clock.h"
#include "tests/sim/disks.h"
#include "tests/sim/fencer.h"
#include "tests/sim/heartbeat.h"
#include "tests/sim/hypervisor.h"
#include "tests/sim/links.h"
#include "tests/sim/load.h"
#include "tests/sim/mirror_port.h"
#include "tests/sim/network.h"
#include "tests/sim/prober.h"
#include "tests/sim/readiness.h"
#include "tests/sim/recording.h"
#include "tests/sim/resources.h"
#include "tests/sim/store.h"
#include "tests/sim/volumes.h"
#include "tests/sim/watchdog.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

class SimControl final : public Control {
 public:
  using Listener = std::function<void(ClientId, const ControlReply&)>;
  explicit SimControl(Listener listener) : listener_(std::move(listener)) {}
  void reply(ClientId client, const ControlReply& reply) override { listener_(client, reply); }

 private:
  Listener listener_;
};

struct SimNodeOptions {
  SimTime boot{std::chrono::seconds(20)};    // from power-on until Corosync starts
  SimTime restart{std::chrono::seconds(2)};  // systemd's RestartSec
  // The maximum time from joining the group until the daemon handles its first event.
  SimTime startup{0};
  SimHostSize size;
  bool record = false;
  SimWatchdogOptions watchdog;
  bool measures_load{false};
  bool reports_wall_clock{true};
  std::uint32_t racks = 0;  // the nodes are spread over these; if not 0, rules change in a run
};

class SimNode {
 public:
  struct Hooks {
    std::function<void(SimNode&)> applied;  // after each delivery
    std::function<void()> exited;
    SimControl::Listener replied;
    std::function<void(SimNode&)> sent_invalid;  // the daemon produced an invalid message
    std::function<void(SimNode&)> syncs;         // before its state is made durable
    std::function<void(SimNode&, const ClusterState&, const Body&)> sending;
  };

  SimNode(SimEnv& env, SimHost& host, SimNetwork& network, LinkProvider& links, SimDevices& devices,
          DispatchObserver& observer, SimNodeOptions options, Hooks hooks);
  SimNode(const SimNode&) = delete;
  SimNode& operator=(const SimNode&) = delete;

  // ---- the host ----
  void power_on();
  void power_off();
  void freeze();
  void thaw();

  // ---- the daemon ----
  // Has no effect while the host is off, frozen or booting. A boot starts the daemon itself.
  void start_daemon();
  // Sends SIGKILL. The daemon restarts after SimNodeOptions::restart unless `stay_down` is set.
  void kill_daemon(bool stay_down = false);
  void stop_daemon();  // sends SIGTERM; the daemon is not restarted
  // Makes every later start of the daemon fail, or succeed again. systemd keeps trying.
  void set_startable(bool startable) { startable_ = startable; }
  void freeze_daemon();
  void thaw_daemon();
  // Sets the feature level of the next daemon that starts (model/feature_level.h).
  void install(std::uint32_t feature_level) { installed_ = feature_level; }
  // Returns the level of the running daemon, or of the installed one if none runs.
  [[nodiscard]] std::uint32_t feature_level() const {
    return driver_ ? driver_->controller().self().feature_level : installed_;
  }
  // Corrupts the replica in memory (R29). The daemon must detect this itself, and is exempt from
  // the S5 check until it restarts.
  void flip_bit();
  // Steps the wall clock, as ntpd or an operator would. Monotonic time is not affected.
  void step_wall_clock(Duration by) { clock_.step_wall(by); }
  // Sets the speed of the monotonic clock, in thousandths of the true speed.
  void set_clock_speed(std::int64_t thousandths);
  // Runs `systemctl stop corosync` while the daemon and the VMs keep running.
  void stop_corosync();
  [[nodiscard]] bool flipped() const { return process_.flipped; }
  void request(ClientId client, ControlRequest what);

  // Identifies the daemon's process. Returns 0 if none runs.
  [[nodiscard]] std::uint32_t process() const { return process_.id; }
  [[nodiscard]] bool running() const { return driver_ != nullptr; }
  // Returns whether the daemon runs, and neither it nor its host is frozen.
  [[nodiscard]] bool responsive() const {
    return driver_ != nullptr && !host_.frozen && !process_.frozen;
  }
  // Returns the time since the host or the daemon last thawed, or zero if it is not responsive.
  [[nodiscard]] SimTime responsive_for() const {
    return responsive() ? env_.queue.now() - thawed_ : SimTime(0);
  }
  [[nodiscard]] NodeId id() const { return host_.id; }
  [[nodiscard]] bool is_satellite() const { return network_.is_satellite(id()); }
  [[nodiscard]] const SimHost& host() const { return host_; }
  // The following accessors require running().
  [[nodiscard]] const ClusterState& state() const { return driver_->controller().state(); }
  [[nodiscard]] LocalView local() const { return driver_->controller().local_view(); }
  [[nodiscard]] ClusterTime cluster_time() const {
    return driver_->controller().cluster_time(clock_.monotonic());
  }
  // Returns how far this daemon's cluster time is ahead of the node's wall clock.
  [[nodiscard]] Duration clock_error() const {
    return driver_->controller().cluster_time(clock_.monotonic()) - clock_.wall();
  }
  [[nodiscard]] ClusterTime wall_clock() const { return clock_.wall(); }  // needs no daemon
  [[nodiscard]] const DriverCounters& counters() const { return driver_->counters(); }

  SimStore& store() { return store_; }
  SimHypervisor& hypervisor() { return hypervisor_; }
  SimProber& prober() { return prober_; }
  SimWatchdog& watchdog() { return watchdog_; }
  SimRenewer& renewer() { return renewer_; }
  SimHeartbeat& heartbeat() { return heartbeat_; }
  SimChecker& checker() { return checker_; }
  SimResources& resources() { return resources_; }
  // Connects or disconnects the shared storage, for both guest disks and heartbeats.
  void set_storage(bool reached) {
    hypervisor_.set_storage(reached);
    heartbeat_.set_lost(!reached);
  }
  // Makes all I/O on the shared storage hang, as on a hard NFS mount, or lets it continue. The
  // fault persists across reboots.
  void set_storage_hung(bool hung) {
    host_.storage_hung = hung;
    for (const auto& [vm, domain] : host_.domains) {
      if (env_.storage_users.contains(vm)) prober_.changed(vm);
      env_.had_storage_hang = env_.had_storage_hang || env_.waits_for_storage(host_, vm);
    }
    if (!hung) checker_.repeat_soon();
  }
  // Begins or ends a fault that a source outside the engine reports, such as a sensor. The fault
  // persists across restarts of the daemon and the host.
  void set_fault(const ConditionKey& key, bool present);
  // Returns the recordings of all daemons that have run on this host.
  [[nodiscard]] const SimRecording& recording() const { return recording_; }

 private:
  void wake();
  void run();
  void end_daemon(bool has_power = true);
  void restart_later();
  DriverCallbacks callbacks();
  void post(std::uint32_t process, Event event);

  SimEnv& env_;
  SimHost& host_;
  SimNetwork& network_;
  LinkProvider& links_;
  SimNodeOptions options_;
  Hooks hooks_;
  SimStore store_;
  SimHypervisor hypervisor_;
  SimFencer fencer_;
  SimProber prober_;
  SimWatchdog watchdog_;
  SimRenewer renewer_;
  SimHeartbeat heartbeat_;
  SimChecker checker_{env_, host_};
  SimResources resources_;
  SimDisks disks_;
  SimBackups backups_;
  SimVolumes volumes_{env_, host_};
  SimControl control_;
  SimGroup group_;
  SimRecording recording_;
  std::unique_ptr<Recorder> recorder_;  // of the running daemon
  std::unique_ptr<Driver> driver_;
  struct DaemonProcess {
    std::uint32_t id = 0;  // 0 while no daemon runs
    std::uint32_t last_id = 100;
    bool frozen = false;
    bool flipped = false;
    bool supervised = true;  // systemd restarts the daemon when it exits
    SimTime ready{0};        // the daemon handles no event before this time
    std::unique_ptr<SimCensuses> censuses;
    std::unique_ptr<SimLoadSampler> load;
    std::shared_ptr<Mirrors> mirrors;
    std::optional<WallClockRead> clock;  // as last posted
  };
  DaemonProcess process_;
  std::map<ConditionKind, FaultsObserved> faults_;
  SimTime thawed_{0};  // when the host or the daemon last thawed
  std::uint32_t installed_ = kFeatureLevel;
  bool startable_ = true;
  SimClock clock_;
  SimTimer timer_;  // calls run()
};

}  // namespace clusterd::sim
