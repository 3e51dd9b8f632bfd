#include "fencing/agent/sensor_faults.h"

#include <algorithm>

#include "clusterd/notices/sensors.h"

namespace clusterd::agent {

bool are_sensors_wanted(const ConditionSettings& settings) {
  return settings.sensor != ConditionPolicy::ignore ||
         std::ranges::any_of(settings.subjects, [](const auto& subject) {
           return subject.second != ConditionPolicy::ignore;
         });
}

void SensorFaults::record(const Result<SensorReadings>& poll) {
  for (auto& [name, fault] : faults_) ++fault.misses;
  if (poll) {
    failures_ = 0;
    names_.clear();
    for (const auto& [name, fault] : poll.value()) {
      names_.insert(name);
      faults_.erase(name);
      if (fault) faults_[name].detail = *fault;
    }
  } else {
    failures_ = std::min(failures_ + 1, kMaxMisses);
    problem_ = poll.error().message;
  }
  std::erase_if(faults_, [](const auto& fault) { return fault.second.misses == kMaxMisses; });
}

FaultsObserved SensorFaults::observed() const {
  FaultsObserved event{ConditionKind::sensor, {}};
  for (const auto& [name, fault] : faults_) event.faults[name] = fault.detail;
  return event;
}

std::optional<Notice> SensorFaults::alarm(const ConditionSettings& settings, bool has_bmc) const {
  if (!has_bmc) {
    if (settings.sensor < ConditionPolicy::avoid) return std::nullopt;
    return notice::alarm_sensors_unreadable(notice::sensors_without_bmc());
  }
  // An override may be meant for a bridge or an alert, so it counts only if it names a sensor.
  const bool wanted =
      settings.sensor != ConditionPolicy::ignore ||
      std::ranges::any_of(settings.subjects, [&](const auto& subject) {
        return subject.second != ConditionPolicy::ignore && names_.contains(subject.first);
      });
  if (!wanted || failures_ < kMaxMisses) return std::nullopt;
  return notice::alarm_sensors_unreadable(problem_);
}

Duration SensorFaults::pause(Duration interval) const {
  return interval * (1 << std::min(failures_, 2));
}

}  // namespace clusterd::agent
