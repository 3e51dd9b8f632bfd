#include "clusterd/ctl/status/audit.h"

#include <fmt/core.h>
#include <syslog.h>
#include <unistd.h>

#include <algorithm>
#include <future>
#include <sstream>

#include "clusterd/base/overloaded.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/ctl/config/plan_output.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/remote.h"
#include "clusterd/notices/audit.h"
#include "clusterd/notices/ctl.h"

namespace clusterd::ctl {
namespace {

constexpr Duration kAuditReportTimeout{10'000};

std::string format_audit_record(const Json& record, bool with_node) {
  const auto targets = record.at("targets").get<std::vector<std::string>>();
  std::string what = field(record, "action");
  if (!targets.empty()) {
    what += " " + (targets.size() > 8 ? count_of(targets.size(), "object") : joined(targets));
  }
  for (const auto& [name, value] : record.at("arguments").items()) {
    what += " " + name + "=" + value.dump();
  }
  std::string text = fmt::format("{} {}#{} {}: {}, by {} from {}\n", field(record, "at"),
                                 with_node ? field(record, "node") + " " : "", field(record, "id"),
                                 what, field(record, "outcome"), or_dash(field(record, "user")),
                                 or_dash(field(record, "origin")));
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

std::string format_audit(const Json& page, bool with_nodes) {
  std::string text = page.at("records").empty() ? "No matching records\n" : "";
  for (const Json& record : page.at("records")) text += format_audit_record(record, with_nodes);
  text += "\n";
  for (const Json& one : page.at("notices")) text += field(one, "message") + "\n";
  return text;
}

// Returns whether the record is of a permitted request that only reads. An action that is not
// listed here is shown, so a new one cannot be hidden by mistake.
bool is_permitted_read(const Json& record) {
  static const std::set<std::string> kReads{"audit",          "cluster recheck", "config export",
                                            "config history", "config review",   "discover",
                                            "drill record",   "fence-test",      "token list",
                                            "user list",      "vm diagnostics",  "vm export"};
  return kReads.contains(field(record, "action")) && field(record, "outcome") != "denied";
}

// The newest matching records of one node, oldest first.
struct NodeTrail {
  std::string node;
  std::vector<std::string> others;  // the other declared nodes
  std::vector<Json> records;
  bool more = false;
  bool hides_reads = false;
  std::vector<Json> warnings;  // notices about lost records
};

void read_trail_notices(const Json& page, NodeTrail& trail) {
  trail.node = field(page, "node");
  for (const Json& one : page.at("notices")) {
    const std::string code = field(one, "code");
    if (code == notice::audit_scope.name) {
      trail.others = one.at("args").at("others").get<std::vector<std::string>>();
    } else if (code != notice::audit_more.name) {
      trail.warnings.push_back(one);
    }
  }
}

// Requests pages until it has query.newest records to show, so that reads cannot displace them.
std::variant<NodeTrail, ControlReply> fetch_trail(const Options& options, GetAudit query,
                                                  bool with_reads) {
  constexpr std::uint64_t kPageWithReads = 1000;
  const std::uint64_t wanted = query.newest;
  query.newest = std::clamp(wanted + 1, with_reads ? 1 : kPageWithReads, GetAudit::kMaxRecords);
  NodeTrail trail;
  for (bool first = true, older = true; older && !trail.more; first = false) {
    const ControlReply reply = send_request(options, query);
    if (reply.code != ReplyCode::done) return reply;
    const Json page = Json::parse(reply.payload);
    if (first) read_trail_notices(page, trail);
    const Json& records = page.at("records");
    for (auto record = records.rbegin(); record != records.rend() && !trail.more; ++record) {
      query.before = record->at("id").get<std::uint64_t>();
      if (!with_reads && is_permitted_read(*record)) {
        trail.hides_reads = true;
      } else if (trail.records.size() == wanted) {
        trail.more = true;
      } else {
        trail.records.push_back(*record);
      }
    }
    older = page.at("more").get<bool>() && !records.empty();
  }
  std::ranges::reverse(trail.records);
  return trail;
}

// Reads the trail of another node over ssh, as the user that --host names, if any.
std::variant<NodeTrail, ControlReply> fetch_remote_trail(const Options& options,
                                                         const GetAudit& query, bool with_reads,
                                                         const std::string& node) {
  try {
    auto fetched = fetch_trail(options_for_node(options, node), query, with_reads);
    const auto* trail = std::get_if<NodeTrail>(&fetched);
    if (trail == nullptr || trail->node == node) return fetched;
    return ControlReply{ReplyCode::unavailable, {notice::audit_other_node_replied(trail->node)}};
  } catch (const Json::exception&) {
    return ControlReply{ReplyCode::unavailable, {notice::ctl_reply_unreadable()}};
  }
}

int print_one_trail(const Options& options, const NodeTrail& trail) {
  std::vector<Notice> hints{notice::audit_scope(trail.node, trail.others)};
  if (trail.more)
    hints.push_back(notice::audit_more(trail.records.at(0).at("id").get<std::uint64_t>()));
  if (trail.hides_reads) hints.push_back(notice::audit_reads_hidden());
  Json notices = notice_json(hints);
  for (const Json& warning : trail.warnings) notices.push_back(warning);
  const Json page{{"node", trail.node},
                  {"records", trail.records},
                  {"more", trail.more},
                  {"notices", std::move(notices)}};
  options.json ? print_json(page) : print_text(format_audit(page, false));
  return 0;
}

// Prints the `newest` records of all trails. `unread` has a cause for each node that is missing.
int print_merged_trails(const Options& options, const std::vector<NodeTrail>& trails,
                        const std::vector<Notice>& unread, std::uint64_t newest) {
  std::vector<Json> records;
  std::vector<std::string> nodes;
  std::vector<Notice> notices;
  for (const NodeTrail& trail : trails) {
    nodes.push_back(trail.node);
    for (const Json& record : trail.records) records.emplace_back(record)["node"] = trail.node;
    for (const Json& warning : trail.warnings) {
      notices.push_back(notice::audit_node_warning(trail.node, field(warning, "message")));
    }
  }
  // The times are in UTC and have a fixed width.
  std::ranges::stable_sort(records, {}, [](const Json& record) { return field(record, "at"); });
  const bool more = records.size() > newest || std::ranges::any_of(trails, &NodeTrail::more);
  if (records.size() > newest) {
    records.erase(records.begin(), records.end() - static_cast<std::ptrdiff_t>(newest));
  }
  std::ranges::sort(nodes);
  notices.insert(notices.begin(), notice::audit_merged(nodes));
  if (more) notices.push_back(notice::audit_more_until(field(records.at(0), "at")));
  if (std::ranges::any_of(trails, &NodeTrail::hides_reads)) {
    notices.push_back(notice::audit_reads_hidden());
  }
  if (options.json) notices.insert(notices.end(), unread.begin(), unread.end());
  const Json page{{"node", trails.front().node},
                  {"records", records},
                  {"more", more},
                  {"notices", notice_json(notices)}};
  options.json ? print_json(page) : print_text(format_audit(page, true));
  for (const Notice& failure : unread) print_error(render(failure));
  return unread.empty() ? 0 : exit_code(ReplyCode::unavailable);
}

int show_all_trails(const Options& options, const GetAudit& query, bool with_reads, NodeTrail own) {
  // A node that is not declared has a trail too.
  const auto status = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&status)) return finish(options, *failed);
  std::set<std::string> others(own.others.begin(), own.others.end());
  for (const NodeReport& node : std::get<StatusReport>(status).nodes) others.insert(node.name);
  others.erase(own.node);
  // In parallel, because each node that is down takes until the timeout of ssh.
  std::map<std::string, std::future<std::variant<NodeTrail, ControlReply>>> requests;
  for (const std::string& node : others) {
    requests[node] =
        std::async(std::launch::async, fetch_remote_trail, options, query, with_reads, node);
  }
  std::vector<NodeTrail> trails{std::move(own)};
  std::vector<Notice> unread;
  for (auto& [node, request] : requests) {
    auto fetched = request.get();
    if (const auto* failed = std::get_if<ControlReply>(&fetched)) {
      unread.push_back(notice::audit_node_unread(node, failed->notices));
    } else {
      trails.push_back(std::get<NodeTrail>(std::move(fetched)));
    }
  }
  return print_merged_trails(options, trails, unread, query.newest);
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
      "cluster update",      "drill"};
  if (!kReported.contains(path)) return command.run(options);
  ReportAction report{action_of_command(command, path)};
  // The daemon records this form of `vm console` itself.
  if (report.action.arguments.contains("graphical")) return command.run(options);
  // The timer runs this every hour. The daemon records the requests of a drill that is due.
  if (report.action.arguments.contains("scheduled")) return command.run(options);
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
  static bool reads = false;
  static bool all_nodes = false;
  const auto show = [](const Options& options) {
    if (const auto failed = parse_period(since, until, query.since, query.until)) {
      return finish(options, *failed);
    }
    query.newest = newest.value_or(query.newest);
    const bool with_reads = reads || !query.action.empty();
    auto own = fetch_trail(options, query, with_reads);
    if (const auto* failed = std::get_if<ControlReply>(&own)) return finish(options, *failed);
    if (!all_nodes) return print_one_trail(options, std::get<NodeTrail>(own));
    return show_all_trails(options, query, with_reads, std::get<NodeTrail>(std::move(own)));
  };
  return {{"audit",
           "Show the changes, logins and denied requests that a node has received",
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
            {"--reads", &reads, "Also show the permitted requests that only read"},
            {.name = "--all-nodes",
             .target = &all_nodes,
             .help = "Also read the records of the other nodes, over ssh",
             .excludes = {"--before"}},
            {.name = "--newest",
             .target = &newest,
             .help = "Show this many of the newest records (default: 100)",
             .max = GetAudit::kMaxRecords}},
           show}};
}

}  // namespace clusterd::ctl
