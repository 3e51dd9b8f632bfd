#include "clusterd/ctl/status/alarm.h"

#include <algorithm>

#include "clusterd/base/rfc3339.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/model/api/acknowledgement_period.h"
#include "clusterd/notices/acknowledgements.h"
#include "clusterd/notices/alarm_fingerprint.h"

namespace clusterd::ctl {
namespace {

std::string summarize_alarms(const std::vector<Notice>& alarms) {
  if (alarms.empty()) return "-";
  const std::size_t others = alarms.size() - 1;
  return render(alarms.front()) +
         (others == 0 ? "" : " (and " + count_of(others, "more alarm") + ")");
}

std::string format_alarm_list(const StatusReport& status) {
  Table raised({"ID", "SEVERITY", "ALARM"});
  for (const AlarmGroup& group : group_alarms(status.alarms)) {
    raised.add({group.id, std::string(name_of(group.severity)), summarize_alarms(group.alarms)});
  }
  Table accepted({"ID", "UNTIL", "BY", "REASON", "ALARM"});
  for (const auto& [record, alarms] : status.acknowledged) {
    accepted.add({record.problem, format_time(record.until), record.by, record.reason,
                  summarize_alarms(alarms)});
  }
  const char* none = status.synced ? "No alarms\n" : "The alarms of the cluster are unknown\n";
  return (raised.empty() ? none : raised.str()) +
         (accepted.empty() ? "" : "\nAcknowledged:\n" + accepted.str());
}

int list_alarms(const Options& options) {
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const auto& status = std::get<StatusReport>(fetched);
  if (!options.json) {
    print_text(format_alarm_list(status));
    return 0;
  }
  const Json all = Json::parse(to_json(status));
  print_json({{"alarms", all.at("alarms")},
              {"acknowledged", all.at("acknowledged")},
              {"synced", status.synced}});
  return 0;
}

// A problem that is already acknowledged is found too, so that its end can be changed.
std::optional<AlarmGroup> find_active_problem(const StatusReport& status, const std::string& id) {
  for (AlarmGroup& group : group_alarms(status.alarms)) {
    if (group.id == id) return std::move(group);
  }
  for (const auto& [record, alarms] : status.acknowledged) {
    if (record.problem == id && !alarms.empty()) return group_alarms(alarms).front();
  }
  return std::nullopt;
}

struct AlarmArguments {
  std::string id;
  std::string reason;
  std::string period;
};

int acknowledge_alarm(const Options& options, const AlarmArguments& given) {
  const auto period = parse_acknowledgement_period(given.period);
  if (!period) {
    return finish(options,
                  {ReplyCode::usage, {notice::acknowledgement_period_invalid(given.period)}});
  }
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const auto group = find_active_problem(std::get<StatusReport>(fetched), given.id);
  if (!group) return reject(options, notice::acknowledgement_problem_unknown(given.id));
  if (group->severity == AlarmSeverity::critical) {
    return reject(options, notice::acknowledgement_of_critical_alarm(given.id));
  }
  const auto fingerprint = fingerprint_of(*group);
  if (!fingerprint) return reject(options, notice::acknowledgement_not_possible(given.id));
  return run_command(options, AcknowledgeAlarm{given.id, *fingerprint, given.reason, *period});
}

}  // namespace

Commands alarm_commands() {
  static AlarmArguments given;
  const Argument id{"id", &given.id, "Id of the problem, as `alarm list` shows it", true};
  const Commands subcommands{
      {"list", "List the problems with their ids, and the acknowledgements", {}, list_alarms},
      {"acknowledge",
       "Accept a warning for a time, unless it becomes worse",
       {id,
        {"--reason", &given.reason, "Why the warning is accepted", true},
        {"--for", &given.period, "How long, such as 12h or 30d (default: 7d)"}},
       [](const Options& options) { return acknowledge_alarm(options, given); }},
      {"unacknowledge", "Raise an acknowledged warning again", {id}, [](const Options& options) {
         return run_command(options, UnacknowledgeAlarm{given.id});
       }}};
  return {{.name = "alarm",
           .help = "List the alarms, or acknowledge a warning",
           .subcommands = subcommands}};
}

}  // namespace clusterd::ctl
