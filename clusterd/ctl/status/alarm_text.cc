#include "clusterd/ctl/status/alarm_text.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/model/config/abbreviated_list.h"

namespace clusterd::ctl {
namespace {

constexpr std::size_t kMaxProblems = 10;
constexpr std::size_t kMaxProblemsInOutage = 3;  // further ones are shown only if they are critical

std::string format_names(const std::vector<std::string>& names, bool all) {
  return sanitize_line(all ? joined(names) : render(abbreviated_list(names)), SIZE_MAX);
}

std::string format_severity(AlarmSeverity severity, bool colour) {
  return severity == AlarmSeverity::critical ? colourize("Critical", Colour::red, colour)
                                             : colourize("Warning", Colour::yellow, colour);
}

}  // namespace

std::vector<std::string> describe_problem(const AlarmGroup& group, bool all) {
  const Notice& cause = group.alarms.front();
  std::vector<std::string> lines{render(cause)};
  if (!group.also.empty()) lines.push_back("Also: " + format_names(group.also, all));
  if (!group.down.empty() && alarm_type(cause).runbook != std::string_view("VmDown")) {
    lines.push_back("VMs down: " + format_names(group.down, all));
  }
  const auto severity = [](const Notice& alarm) { return alarm_type(alarm).severity; };
  if (severity(cause) != group.severity) {
    lines.push_back("Effect: " +
                    render(*std::ranges::find(group.alarms, group.severity, severity)));
  }
  const auto advice = advice_of(cause);
  if (advice && lines.front().find(advice->command) == std::string::npos) {
    lines.push_back(advice->when + ": " + advice->command);
  }
  return lines;
}

std::string format_alarms(const std::vector<Notice>& alarms, bool colour, bool all) {
  const std::vector<AlarmGroup> groups = group_alarms(alarms);
  const auto critical = static_cast<std::size_t>(
      std::ranges::count(groups, AlarmSeverity::critical, &AlarmGroup::severity));
  const std::size_t limit =
      critical == 0 ? kMaxProblems : std::clamp(critical, kMaxProblemsInOutage, kMaxProblems);
  const std::size_t shown = all ? groups.size() : std::min(groups.size(), limit);
  std::string text;
  std::size_t hidden = alarms.size();
  for (std::size_t i = 0; i < shown; ++i) {
    const AlarmGroup& group = groups[i];
    text += fmt::format("{}: {}\n", format_severity(group.severity, colour),
                        joined(describe_problem(group, all), "\n  "));
    hidden -= all ? group.alarms.size() : 1;
    for (std::size_t k = 1; all && k < group.alarms.size(); ++k) {
      text +=
          fmt::format("    {}: {}\n", format_severity(alarm_type(group.alarms[k]).severity, colour),
                      render(group.alarms[k]));
    }
  }
  if (hidden == 0) return text;
  const std::size_t others = groups.size() - shown;
  return text + fmt::format("`clusterctl status --all` shows {}{}\n",
                            count_of(hidden, others == 0 ? "related alarm" : "more alarm"),
                            others == 0 ? "" : ", including " + count_of(others, "other problem"));
}

std::string format_acknowledged(const std::vector<AcknowledgedProblem>& problems) {
  std::string text;
  for (const auto& [record, alarms] : problems) {
    if (alarms.empty()) continue;
    const std::size_t others = alarms.size() - 1;
    text += fmt::format("Acknowledged: {}{}\n  By {} until {}: {}\n", render(alarms.front()),
                        others == 0 ? "" : " (and " + count_of(others, "more alarm") + ")",
                        sanitize_line(record.by), format_time(record.until),
                        sanitize_line(record.reason, SIZE_MAX));
  }
  return text;
}

}  // namespace clusterd::ctl
