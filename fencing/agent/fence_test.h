// FenceTest implements `clusterctl fence-test`. It queries the status of every fence device, which
// also reads the device's secret files, and returns the results as JSON:
//   {"nodes":[{"node":"n1","devices":[{"device":"bmc-n1","power":"on","ok":true,
//                                      "seconds":0.312,"problem":""}]}]}
// It changes no power state. If an outlet does not report "on" and its agent supports `list`, the
// test also checks that the outlet exists (plug_list.h). Each BMC is compared with the hosts.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "fencing/agent/device_check.h"
#include "fencing/agent/round.h"

namespace clusterd::agent {

class FenceTest {
 public:
  using Ended = std::function<void(FenceTestEnded)>;

  // `runner` must outlive this object. `ended` is called once, from the runner or from begin(), and
  // must not destroy this object.
  FenceTest(CallRunner& runner, RunFenceTest request, Ended ended);
  void begin();

 private:
  struct Node {
    std::vector<NamedDevice> devices;  // without duplicates, in the order of the levels
    std::unique_ptr<DeviceCheck> check;
    std::unique_ptr<Round> round;
    std::vector<CallResult> results;
    std::vector<NamedDevice> unverified;        // devices whose plug may not exist
    std::map<std::string, std::string> faults;  // by device: an unknown plug, or a wrong identity
  };
  using Step = void (FenceTest::*)(const std::string&, Node&, std::vector<CallResult>);
  // Runs `action` once on each device and passes the results to `next`.
  void run_action(const std::string& name, Node& node, const std::vector<NamedDevice>& devices,
                  const char* action, Step next);
  void on_status(const std::string& name, Node& node, CheckedDevices checked);
  void on_metadata(const std::string& name, Node& node, std::vector<CallResult> results);
  void on_list(const std::string& name, Node& node, std::vector<CallResult> results);
  void finish_when_complete();

  CallRunner& runner_;
  const ClientId client_;
  const HostUuids hosts_;
  std::map<std::string, Node> nodes_;
  std::size_t open_ = 0;
  Ended ended_;
};

// Returns `text` as a quoted JSON string. Non-ASCII bytes become '?'.
[[nodiscard]] std::string json_string(std::string_view text);

}  // namespace clusterd::agent
