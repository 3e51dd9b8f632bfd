// The table of alarms: the severity, the runbook, the remedy and the cause of everything that can
// be wrong. The status, the metrics, the alerts, Alertmanager's inhibit rules, `clusterctl health`
// and the web console all follow from it (docs/design/interfaces.md#grouped-alarms).
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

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
  const char* runbook;  // the alert and its heading in docs/runbooks, without "Clusterd"
  // In both, "{vm}" stands for the argument `vm` of the alarm, or for its first element.
  const char* when;  // the purpose or the precondition of the command
  const char* command;
};

[[nodiscard]] std::span<const AlarmType> alarm_types();

// Returns the row of a code, or nullptr if it has none.
[[nodiscard]] const AlarmType* find_alarm_type(std::string_view code);

// Returns the row of an active alarm. An alarm without a row is a warning without a runbook.
[[nodiscard]] AlarmType alarm_type(const Notice& alarm);

// Returns the labels of an active alarm in the metrics: the code, the severity and the runbook of
// its row, and the arguments that identify its subject, such as `vm`. Cannot fail.
[[nodiscard]] std::map<std::string, std::string> alarm_labels(const Notice& alarm);

// Removes the labels that distinguish the instances of one problem, such as `vm`. Returns the name
// of that object, or an empty string if there is none.
std::string remove_object_labels(std::map<std::string, std::string>& labels);

// Returns a text that identifies an alarm with these labels. It omits the severity and the runbook,
// which a later version may change.
[[nodiscard]] std::string text_of_labels(const std::map<std::string, std::string>& labels);

// An active alarm whose runbook is `cause` explains those whose runbooks are in `effects`.
struct AlarmCause {
  std::string_view cause;
  std::string_view equal;    // a label that both must have, with the same value; may be empty
  std::string_view effects;  // separated by "|"
  std::string_view only{};   // LABEL=VALUE|VALUE..., which the effect must have; may be empty
  std::string_view code{};   // if it is not empty, no other alarm of that runbook is a cause
};

// Returns the rows by precedence. A cause is never among the effects of its own or a later row.
[[nodiscard]] std::span<const AlarmCause> alarm_causes();

struct AlarmAdvice {
  std::string when;
  std::string command;
};

// Returns the advice of a row for an alarm with these arguments. An argument that is missing, or is
// not a plain name, becomes a placeholder such as VM. The command is thus safe to paste into a
// shell.
[[nodiscard]] AlarmAdvice advice_of(const AlarmType& type,
                                    const std::map<std::string, std::string>& arguments);
// Returns nullopt if the alarm has no row.
[[nodiscard]] std::optional<AlarmAdvice> advice_of(const Notice& alarm);

// One problem: its alarm, the same alarm about other objects, and the alarms that these explain.
struct AlarmGroup {
  // A name such as "vm_without_backup", which is the same on all nodes and whenever the problem
  // recurs. It is the code of the first alarm, with a hash of its labels other than the object.
  std::string id;
  std::vector<Notice> alarms;                       // in that order; never empty
  AlarmSeverity severity = AlarmSeverity::warning;  // the highest among them
  std::vector<std::string> also;  // the other objects that have the same alarm as the first
  std::vector<std::string> down;  // the VMs that these alarms report as not running
};

// Returns each alarm in exactly one group. The critical groups come first, and otherwise the order
// of `alarms` is kept. Takes O(n log n) time, and cannot fail.
[[nodiscard]] std::vector<AlarmGroup> group_alarms(std::span<const Notice> alarms);

}  // namespace clusterd
