// Warnings that an operator has accepted for a time (docs/design/interfaces.md#acknowledgements).
// They affect only what the status reports, and never what the cluster does.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"

namespace clusterd {

struct Acknowledgement {
  static constexpr std::size_t kMaxCount = 64;
  static constexpr std::size_t kMaxFingerprint = 2048;  // bytes
  static constexpr std::size_t kMaxReason = 1024;       // bytes

  std::string problem;      // AlarmGroup::id
  std::string fingerprint;  // the extent that was accepted (notices/alarm_fingerprint.h)
  std::string reason;
  std::string by;
  ClusterTime until;  // a date

  CLUSTERD_FIELDS(s.problem, s.fingerprint, s.reason, s.by, s.until);
  friend bool operator==(const Acknowledgement&, const Acknowledgement&) = default;
};

// Acknowledges a problem as the client has seen it in the status.
struct AcknowledgeAlarm {
  static constexpr Duration kDefaultPeriod = std::chrono::days(7);

  std::string problem;
  std::string fingerprint;
  std::string reason;
  Duration period = kDefaultPeriod;
  CLUSTERD_FIELDS(s.problem, s.fingerprint, s.reason, s.period);
};

// Ends all acknowledgements of a problem.
struct UnacknowledgeAlarm {
  std::string problem;
  CLUSTERD_FIELDS(s.problem);
};

// Log entries. See model/admin.h for `command` and `by`.
struct AcknowledgeAlarmEntry {
  AcknowledgeAlarm request;
  std::uint64_t command = 0;
  std::string by{};
  CLUSTERD_FIELDS(s.request, s.command, s.by);
};
struct UnacknowledgeAlarmEntry {
  UnacknowledgeAlarm request;
  std::uint64_t command = 0;
  std::string by{};
  CLUSTERD_FIELDS(s.request, s.command, s.by);
};

}  // namespace clusterd
