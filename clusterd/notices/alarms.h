// The table of alarms: the severity, the runbook and the remedy of everything that can be wrong.
// The status, the metrics, the alerts, `clusterctl health` and the web page all follow from it.
#pragma once

#include <cstdint>
#include <map>
#include <span>
#include <string>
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

// Returns the row of an active alarm. An alarm without a row is a warning without a runbook.
[[nodiscard]] AlarmType alarm_type(const Notice& alarm);

// Returns the labels of an active alarm in the metrics: the code, the severity and the runbook of
// its row, and the arguments that identify its subject, such as `vm`. Cannot fail.
[[nodiscard]] std::map<std::string, std::string> alarm_labels(const Notice& alarm);

}  // namespace clusterd
