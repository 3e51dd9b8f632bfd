// Simulates the health checks of one host's guests. A passing check is repeated only when its guest
// changes, so healthy guests cost no simulation time. The daemon receives the same events as it
// would from periodic checks.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "clusterd/ports/prober.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

class SimProber final : public Prober {
 public:
  using Post = std::function<void(Event)>;

  SimProber(SimEnv& env, SimHost& host) : env_(env), host_(host) {}

  void connect(Post post);
  void disconnect();

  void watch(const WatchGuest& request) override;
  void track_addresses(const TrackGuestAddresses& request) override;
  void unwatch(const UnwatchGuest& request) override;
  void repair(const RepairGuest& request) override;
  void run(const RunInGuest& request) override;
  void exclude(const ExcludeFromProbes&) override {}  // simulated probes use no addresses

  // ---- faults and external events; they have no effect on a guest that is not on this host ----
  void set_hung(VmId vm, bool hung);
  void set_agent_dead(VmId vm, bool dead);
  // Stops or starts the application that all probes check.
  void set_app_dead(VmId vm, bool dead);
  // Makes the application fail until the given time, even if the guest is restarted.
  void break_app(VmId vm, SimTime until);
  // Reboots the guest inside the same QEMU process.
  void reboot(VmId vm, const std::string& reason);
  // Repeats the guest's checks after it has booted or changed.
  void changed(VmId vm);

 private:
  struct Check {
    Duration interval{0};
    Duration timeout{0};
    bool exec = false;  // runs through the guest agent
    bool scheduled = false;
    bool silent = false;  // in the last check, the guest was alive but its agent did not respond
    bool pass_reported = false;
    bool has_passed = false;
  };
  struct Watch {
    std::uint64_t number = 0;
    std::map<std::string, Check> checks;
  };

  void schedule_check(VmId vm, const std::string& check, SimTime delay);
  void sample_disks(VmId vm);
  void finish_boot(VmId vm, OpId start, std::uint64_t boot);
  void run_check(VmId vm, const std::string& check);
  [[nodiscard]] SimDomain* guest(VmId vm);
  [[nodiscard]] Check* find_check(VmId vm, std::uint64_t number, const std::string& check);

  SimEnv& env_;
  SimHost& host_;
  Post post_;
  std::uint64_t session_ = 0;
  std::map<VmId, Watch> watches_;
};

}  // namespace clusterd::sim
