// Simulates the fence agents of one host, and the power devices that they control.
//
// A call may be slow, be rejected or time out. After a timeout the outcome is `unknown`, and the
// device may still act later. A BMC does not respond while all outlets of its host are off.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/ports/event_sink.h"
#include "clusterd/ports/fencer.h"
#include "tests/sim/hypervisor.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

struct SimDevice {
  NodeId target;        // the host that the device is wired to
  bool outlet = false;  // a PDU outlet if true, otherwise a BMC
  bool on = true;       // the state of an outlet
  bool responds = true;
  bool acts_late = false;     // while unresponsive, executes commands after a delay
  bool rejects = false;       // reports a failure
  bool ignores = false;       // reports success without acting
  bool reports_off = false;   // always reports "off"
  std::string agent_problem;  // if not empty, the agent fails with this error
  FlatSet<NodeId> unreachable_nodes;
  bool has_guid = false;         // a BMC reports the system UUID of `target`
  bool seems_read_only = false;  // by its role; it still executes commands
  // The power of a second Redfish system, which the agent controls unless it has `systems_uri`.
  std::optional<bool> second_system;
  SimTime latency{std::chrono::milliseconds(150)};
  // If set, it replaces `latency`: a query takes this long, and a command three times as long.
  SimTime request_time{0};
  // It reports the next power-off at once, but cuts the power only after this time, or as soon as
  // `may_delay_cut` is set and returns false.
  SimTime cut_delay{0};
  std::function<bool()> may_delay_cut;
  bool is_cutting = false;
};

[[nodiscard]] Uuid system_uuid_of(NodeId host);

// All power devices, by name.
class SimDevices {
 public:
  using Switch = std::function<void(NodeId, bool on)>;

  SimDevices(SimEnv& env, Switch power) : env_(env), power_(std::move(power)) {}

  SimDevice& add(const std::string& name, NodeId target, bool outlet = false) {
    SimDevice& device = devices_[name];
    device.target = target;
    device.outlet = outlet;
    return device;
  }
  [[nodiscard]] std::vector<std::string> names() const;
  // Clears the devices' faults and turns all outlets on, without booting any host.
  void repair();
  // Turns the outlets of this host on, without booting it.
  void plug_in(NodeId target);
  [[nodiscard]] SimDevice& device(const std::string& name) { return devices_.at(name); }
  [[nodiscard]] bool knows(const std::string& name) const { return devices_.count(name) != 0; }
  // Requests power on or off. Returns false on failure; the device may still act later.
  [[nodiscard]] bool operate(const std::string& name, bool on);
  [[nodiscard]] Power read(const std::string& name) const;
  // Switches the device immediately, regardless of its faults.
  void turn(SimDevice& device, bool on);

 private:
  void cut_at(SimDevice& device, SimTime due);
  [[nodiscard]] bool has_current(NodeId target) const;
  [[nodiscard]] bool responds(const SimDevice& device) const {
    return device.responds && (device.outlet || has_current(device.target));
  }

  SimEnv& env_;
  Switch power_;
  std::map<std::string, SimDevice> devices_;
};

class SimFencer final : public Fencer {
 public:
  using Post = std::function<void(Event)>;

  SimFencer(SimEnv& env, SimHost& host, SimDevices& devices, DispatchObserver& observer)
      : env_(env), host_(host), devices_(devices), observer_(observer) {}

  void connect(Post post);
  // Ends the running agents together with their daemon.
  void disconnect();

  void operate(const DispatchPower& request) override;
  void cancel(OpId op) override;
  void test(const RunFenceTest& request) override;

 private:
  struct Run {
    DispatchPower request;
    std::size_t level = 0;
    std::size_t device = 0;
    bool status_pass = false;
    std::uint32_t attempt = 0;
    bool over = false;
    std::map<std::string, Power> statuses;
    std::map<std::string, DeviceAccess> access;
    std::string problem;
    std::vector<std::string> powered;  // the first level at which a query has found power
    std::map<std::string, Power> powered_statuses;
    IdentityChecks checks;
    std::set<std::string> switched;
  };
  using RunPtr = std::shared_ptr<Run>;

  void next(const RunPtr& run);
  void call(const RunPtr& run, const NamedDevice& device);
  void acted(const RunPtr& run, const NamedDevice& device);
  [[nodiscard]] NamedDevice identify(const RunPtr& run, const NamedDevice& device);
  void level_failed(const RunPtr& run);
  void level_read(const RunPtr& run);
  void end(const RunPtr& run, Outcome outcome, std::vector<std::string> level);

  SimEnv& env_;
  SimHost& host_;
  SimDevices& devices_;
  DispatchObserver& observer_;
  Post post_;
  std::map<OpId, RunPtr> runs_;
};

}  // namespace clusterd::sim
