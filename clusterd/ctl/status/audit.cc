#include "clusterd/ctl/status/audit.h"

#include <fmt/core.h>
#include <syslog.h>
#include <unistd.h>

#include <sstream>

#include "clusterd/base/overloaded.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/config/config_history.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/notices/audit.h"

namespace clusterd::ctl {
namespace {

constexpr Duration kAuditReportTimeout{10'000};

std::string format_audit_record(const Json& record) {
  const auto targets = record.at("targets").get<std::vector<std::string>>();
  std::string what = field(record, "action");
  if (!targets.empty()) {
    what += " " + (targets.size() > 8 ? count_of(targets.size(), "object") : joined(targets));
  }
  for (const auto& [name, value] : record.at("arguments").items()) {
    what += " " + name + "=" + value.dump();
  }
  std::string text = fmt::format("{} #{} {}: {}, by {} from {}\n", field(record, "at"),
                                 field(record, "id"), what, field(record, "outcome"),
                                 or_dash(field(record, "user")), or_dash(field(record, "origin")));
  std::string details = format_changes(record.value("changes", Json::array()));
  for (const Json& one : record.value("runs_as_root", Json::array())) {
    details += fmt::format("! {} runs as root: {}\n", field(one, "path"), field(one, "program"));
  }
  if (record.contains("omitted")) details += "omitted: " + record.at("omitted").dump() + "\n";
  for (const Json& one : record.at("notices")) details += field(one, "message") + "\n";
  std::istringstream lines(details);
  for (std::string line; std::getline(lines, line);) text += "    " + sanitize_line(line) + "\n";
  return text;
}

std::string format_audit(const Json& page) {
  std::string text = page.at("records").empty() ? "No matching records\n" : "";
  for (const Json& record : page.at("records")) text += format_audit_record(record);
  text += "\n";
  for (const Json& one : page.at("notices")) text += field(one, "message") + "\n";
  return text;
}

// The value of an option is recorded only if it is a name or a path. A URL may contain a password,
// and so may the arguments of a program.
AuditAction action_of_command(const Command& command, const std::string& path) {
  AuditAction action{path};
  for (const Argument& argument : command.arguments) {
    std::string value = std::visit(
        overloaded{
            [](bool* set) -> std::string { return *set ? "true" : ""; },
            [](std::string* text) { return *text; },
            [](std::set<std::string>* items) { return joined(*items); },
            [](std::vector<std::string>* words) { return words->empty() ? "" : words->front(); },
            [](auto*) { return std::string(); }},
        argument.target);
    if (value.empty()) continue;
    const bool is_option = argument.name.starts_with('-');
    const bool may_be_secret =
        argument.name == "--run" || (is_option && value.find_first_of("@=:") != value.npos);
    value = may_be_secret ? "[hidden]" : sanitize_line(value, limits::kDetail);
    if (!is_option && action.target.empty()) {
      action.target = value;
    } else {
      action.arguments[argument.name.substr(is_option ? argument.name.find("--") + 2 : 0)] = value;
    }
  }
  return action;
}

// Returns the id of the record, or 0 if the daemon has not written it.
std::uint64_t send_audit_report(Options options, const ReportAction& report) {
  options.timeout = kAuditReportTimeout;
  const ControlReply reply = send_request(options, report);
  if (reply.code == ReplyCode::done) return std::strtoull(reply.payload.c_str(), nullptr, 10);
  const Json line{{"uid", ::getuid()},
                  {"action", report.action.name},
                  {"targets", Json::array({report.action.target})},
                  {"arguments", report.action.arguments},
                  {"exit_code", report.record ? Json(exit_code(report.outcome)) : Json()}};
  ::syslog(LOG_AUTHPRIV | LOG_INFO, "audit: %s", line.dump(-1, ' ', true).c_str());
  // A host that is no node has no audit trail.
  if (!report.record && ::access(options.run_dir.c_str(), F_OK) == 0) {
    print_error(render(notice::audit_report_failed(reply.notices)));
  }
  return 0;
}

}  // namespace

int run_audited(const Options& options, const Command& command, const std::string& path) {
  static const std::set<std::string> kReported{
      "backup files",        "backup init",
      "cluster set-secret",  "node add",
      "node remove",         "vm console",
      "vm pause-captures",   "backup replace-password",
      "cluster replace-key", "cluster replace-certificates",
      "cluster update"};
  if (!kReported.contains(path)) return command.run(options);
  ReportAction report{action_of_command(command, path)};
  // The daemon records this form of `vm console` itself.
  if (report.action.arguments.contains("graphical")) return command.run(options);
  report.record = send_audit_report(options, report);
  const int code = command.run(options);
  // `vm pause-captures` returns the exit code of another program.
  const bool is_ours = code >= 0 && code <= exit_code(ReplyCode::unknown);
  report.outcome = is_ours ? static_cast<ReplyCode>(code) : ReplyCode::unknown;
  send_audit_report(options, report);
  return code;
}

Commands audit_commands() {
  static GetAudit query;
  static std::optional<std::uint64_t> newest;
  static std::string since;
  static std::string until;
  const auto show = [](const Options& options) {
    if (const auto failed = parse_period(since, until, query.since, query.until)) {
      return finish(options, *failed);
    }
    query.newest = newest.value_or(query.newest);
    return run_query(options, query, format_audit);
  };
  return {{"audit",
           "Show the privileged requests that this node has received",
           {{"--since", &since, "Show records from this time on, such as 1h (ago)"},
            {"--until", &until, "Show records up to this time"},
            {"--user", &query.user, "Show only the requests of this user or token"},
            {"--action", &query.action, "Show only this action, such as `vm` or `vm stop`"},
            {"--target", &query.target, "Show only the requests for this VM, node or other object"},
            {.name = "--outcome",
             .target = &query.outcome,
             .help = "Show only the requests with this outcome",
             .choices = {"done", "rejected", "denied", "unavailable", "unknown", "in_progress"}},
            {"--before", &query.before, "Show only the records before this id"},
            {.name = "--newest",
             .target = &newest,
             .help = "Show this many of the newest records (default: 100)",
             .max = GetAudit::kMaxRecords}},
           show}};
}

}  // namespace clusterd::ctl
