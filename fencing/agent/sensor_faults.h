// SensorFaults derives the current faults of a BMC's sensors, and the alarm that they cannot be
// read, from a series of polls.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/notice.h"
#include "clusterd/model/cluster/condition.h"
#include "fencing/agent/bmc_sensors.h"

namespace clusterd::agent {

// Returns whether the fault of any sensor could become a condition.
[[nodiscard]] bool are_sensors_wanted(const ConditionSettings& settings);

class SensorFaults {
 public:
  // This many polls in a row without a reading end a sensor's fault. If they have all failed, they
  // also raise the alarm.
  static constexpr int kMaxMisses = 3;

  void record(const Result<SensorReadings>& poll);

  [[nodiscard]] FaultsObserved observed() const;
  // Returns the alarm that the sensors cannot be read, or nullopt. On a host without a BMC it is
  // raised only if the policy is `avoid` or stronger.
  [[nodiscard]] std::optional<Notice> alarm(const ConditionSettings& settings, bool has_bmc) const;
  // Returns the time from the end of the last poll to the next one. It is longer after a failure,
  // because a BMC may lock the account that fencing uses after several failed logins.
  [[nodiscard]] Duration pause(Duration interval) const;

 private:
  struct Fault {
    std::string detail;
    int misses = 0;
  };

  std::map<std::string, Fault> faults_;
  std::set<std::string> names_;  // of the sensors in the last successful poll
  int failures_ = 0;             // in a row, up to kMaxMisses
  std::string problem_;          // of the last failure
};

}  // namespace clusterd::agent
