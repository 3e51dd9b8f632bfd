// The table of alarms: the severity, the runbook and the remedy of everything that can be wrong.
// The status, the metrics, `clusterctl health` and the web page all follow from it.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>

#include "clusterd/base/notice.h"

namespace clusterd {

// `critical` pages the on-call operator, and `warning` can wait for the next working day.
enum class AlarmSeverity : std::uint8_t { warning, critical };
constexpr AlarmSeverity enum_last(AlarmSeverity) {
  return AlarmSeverity::critical;
}

// Returns the stable name.
[[nodiscard]] std::string_view name_of(AlarmSeverity severity);

struct AlarmType {
  std::string_view code;  // of an alarm, or of a condition that the page derives from the status
  AlarmSeverity severity;
  const char* runbook;  // the name of a file in docs/runbooks, without "Clusterd" and ".md"
  const char* when;     // the purpose or the precondition of the command
  const char* command;  // "{vm}" stands for the argument `vm` of the alarm
};

[[nodiscard]] std::span<const AlarmType> alarm_types();

// Returns the row of a code, or nullptr if it has none.
[[nodiscard]] const AlarmType* find_alarm_type(std::string_view code);

// Returns the row of an active alarm, which can depend on its cause. An alarm without a row is a
// warning without a runbook.
[[nodiscard]] AlarmType alarm_type(const Notice& alarm);

}  // namespace clusterd
