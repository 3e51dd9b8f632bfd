// PowerRun executes one fence, power status query or power-on of one node.
//
// Fencing levels (sets of devices that must all succeed) are tried in order. A node counts as off
// only if all devices of a level report "off" in the same pass of `status`, and that pass began
// after the level's last `off` ended. Otherwise the first of two power supplies could be on again
// when the second goes off. The result of `off` itself is ignored, so fencing a node that is
// already off succeeds (R17).
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "fencing/agent/device_check.h"
#include "fencing/agent/round.h"

namespace clusterd::agent {

class PowerRun {
 public:
  using Ended = std::function<void(PowerOperationEnded)>;

  // `runner` must outlive this object. `ended` is called once, from the runner or from begin(), and
  // must not destroy this object.
  PowerRun(CallRunner& runner, DispatchPower request, Duration pause, Ended ended);
  void begin();
  // Kills the running agents and ends with the outcome `unknown`.
  void cancel();

 private:
  [[nodiscard]] const std::vector<NamedDevice>& level() const { return request_.levels[level_]; }
  void begin_level();
  void switch_power();
  void on_switched(const std::vector<CallResult>& results);
  void verify(Duration delay);
  void on_status(const std::vector<CallResult>& results);
  void give_up_level();
  void record_errors(const std::string& action, const std::vector<CallResult>& results);
  void finish(Outcome outcome);
  [[nodiscard]] RoundRequest round_request(const char* action, std::optional<std::uint32_t> retries,
                                           Duration delay) const;
  void check_devices(const HostUuids& hosts);
  void round(const char* action, std::optional<std::uint32_t> retries, Duration delay,
             void (PowerRun::*next)(const std::vector<CallResult>&));

  CallRunner& runner_;
  const DispatchPower request_;
  const Duration pause_;
  Ended ended_;
  std::size_t level_ = 0;
  std::uint32_t passes_ = 0;     // status passes over this level
  bool may_have_acted_ = false;  // an `off` or `on` may have had an effect
  std::map<std::string, Power> statuses_;
  std::map<std::string, DeviceAccess> access_;
  std::map<std::string, std::string> problems_;  // the first error of each device
  std::vector<std::string> names_;               // the devices of the level that was tried last
  // `names_` and `statuses_` after the first level at which a query has found power.
  std::optional<std::pair<std::vector<std::string>, std::map<std::string, Power>>> powered_;
  IdentityChecks checks_;
  std::set<std::string> switched_;
  std::unique_ptr<Round> round_;
  std::unique_ptr<DeviceCheck> check_;
};

}  // namespace clusterd::agent
