// A DeviceCheck queries the power status of a node's devices, and asks each BMC which host it
// belongs to (R17). fence_redfish reports the last of several systems, so the status is queried
// again if the host is found among them.
#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "clusterd/model/cluster/device_identity.h"
#include "clusterd/model/cluster/fencing.h"
#include "fencing/agent/call_runner.h"
#include "fencing/agent/round.h"

namespace clusterd::agent {

struct CheckedDevices {
  std::vector<CallResult> statuses{};  // in the order of the devices
  IdentityChecks checks{};
  std::map<std::string, std::string> errors{};  // why a BMC is not in `checks`
};

class DeviceCheck {
 public:
  using Done = std::function<void(CheckedDevices)>;

  // `status` is the round that queries the power. `runner` must outlive this object. `done` may
  // destroy this object.
  DeviceCheck(CallRunner& runner, RoundRequest status, HostUuids hosts, Done done);

 private:
  using Step = void (DeviceCheck::*)(std::vector<CallResult>);
  // Runs `action` on the devices in `selected_`, and then `next`. Ends the check if there are none.
  void run_selected(const char* action, Step next);
  void on_status(std::vector<CallResult> results);
  void on_identified(std::vector<CallResult> results);
  void on_system_status(std::vector<CallResult> results);
  void finish();

  CallRunner& runner_;
  RoundRequest request_;
  HostUuids hosts_;
  Done done_;
  CheckedDevices result_;
  std::vector<std::size_t> selected_;  // indexes of `request_.level`
  std::chrono::steady_clock::time_point status_ended_;
  std::unique_ptr<Round> round_;
};

// Returns a round of `clusterctl fence-test` or of a drill, which retries nothing.
[[nodiscard]] RoundRequest test_round(const std::string& node, std::vector<NamedDevice> devices,
                                      const char* action);

// Checks one device of `node`, and blocks until that has ended: for up to three of its timeouts.
[[nodiscard]] CheckedDevices check_device_now(const NamedDevice& device, const std::string& node,
                                              const HostUuids& hosts);

}  // namespace clusterd::agent
