// Evaluates the conditions of `expect` and `until`.
#include <algorithm>
#include <utility>

#include "clusterd/engine/admin/status/current_status.h"
#include "clusterd/engine/admin/tasks/task_status.h"
#include "clusterd/engine/cluster/membership/apply_satellites.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/model/api/names.h"
#include "clusterd/notices/alarms.h"
#include "tests/scenario/pattern.h"
#include "tests/scenario/player.h"
#include "tests/sim/describe.h"

namespace clusterd::scenario {
namespace {

// An unknown name is an error, so that a negated condition cannot pass after a rename.
template <class Enum>
std::string check_name(Enum actual, const std::string& wanted) {
  if (!value_named<Enum>(wanted)) throw Failure("unknown state '{}'", wanted);
  return name_of(actual) == wanted ? "" : fmt::format("it is {}", name_of(actual));
}

std::string list_notices(const std::vector<Notice>& notices) {
  std::string text;
  for (const Notice& notice : notices) text += "\n    " + pattern_of(notice);
  return text.empty() ? " none" : text;
}

// Keeps the alarm that an operator reads first, and those of the problems that need expanding.
void keep_first_alarm(std::vector<Notice>& alarms) {
  constexpr std::size_t kShown = 3;
  const std::vector<AlarmGroup> groups = group_alarms(alarms);
  alarms.clear();
  for (std::size_t i = 0; i < groups.size(); ++i) {
    if (i == 0 || i >= kShown) alarms.push_back(groups[i].alarms.front());
  }
}

// Checks that at least one notice matches.
std::string check_notices(const Pattern& pattern, const std::vector<Notice>& notices) {
  const auto matches = [&](const Notice& notice) { return pattern.matches(notice); };
  return std::ranges::any_of(notices, matches) ? "" : "the notices are:" + list_notices(notices);
}

std::string check_notice(const Pattern& pattern, const std::optional<Notice>& notice) {
  return check_notices(pattern, notice ? std::vector{*notice} : std::vector<Notice>{});
}

// vm1 fault-tolerance STATE [PATTERN]
std::string check_pair(const std::optional<FaultToleranceReport>& pair, const Words& condition) {
  const auto wanted = value_of<FaultToleranceState>(word(condition, 2));
  const Pattern pattern(condition, 3);
  if (!pair) return "it is not fault tolerant";
  if (pair->state == wanted)
    return condition.size() == 3 ? "" : check_notice(pattern, pair->reason);
  return fmt::format("it is {}: {}", yaml_value(pair->state), render(pair->reason));
}

// NAME state STATE | NAME reason PATTERN | NAME health HEALTH | NAME has-address
template <class Report>
std::string check_report(const std::vector<Report>& reports, const Words& condition) {
  const Pattern pattern(condition, condition[1] == "reason" ? 2 : condition.size());
  const auto report = std::ranges::find(reports, condition[0], &Report::name);
  if (report == reports.end()) return "the status does not list it";
  if (condition[1] == "reason") return check_notice(pattern, report->reason);
  if constexpr (std::same_as<Report, VmReport>) {
    if (condition[1] == "health") return check_name(report->health, word(condition, 2));
    if (condition[1] == "fault-tolerance") return check_pair(report->fault_tolerance, condition);
    if (condition[1] == "recovery") {
      if (!report->recovery) return "it has none";
      const std::string name(yaml_value(report->recovery->state));
      return name == word(condition, 2) ? "" : "it is " + name;
    }
    if (condition[1] == "has-address") return report->addresses.empty() ? "it has none" : "";
  }
  const std::string instead = check_name(report->state, word(condition, 2));
  return instead.empty() || !report->reason ? instead : instead + ": " + render(report->reason);
}

}  // namespace

std::string Player::check(Words condition) const {
  const std::string first = word(condition, 0);
  if (first == "not" || first == "no") {
    condition.erase(condition.begin());
    return check(condition).empty() ? "the opposite is true" : "";
  }
  if (first == "all" && word(condition, 1) == "run") {
    return cluster().all_run() ? "" : "they do not:\n" + cluster().describe();
  }
  if (first == "clock-error") {
    const Duration error = node(word(condition, 1)).clock_error();
    return std::chrono::abs(error) <= span(word(condition, 2))
               ? ""
               : fmt::format("it is {} ms", error.count());
  }
  if (first == "quiet") return check_quiet();
  if (first == "settled") return cluster().unsettled();
  if (first == "reserve" && word(condition, 1) == "holds") return check_reserve();
  if (first == "tolerates" || first == "reported" || first == "domain" || first == "reserve")
    return check_current(condition);
  if (first == "firmware" || first == "snapshots") return check_firmware(condition);
  if (first == "resource") return check_resource(condition);
  if (first == "backup") return check_backup(condition);
  if (first == "mirror") return check_mirror(condition);
  if (first == "volume") return check_volume(condition);
  if (first == "move") return check_move(condition);
  if (first == "nfs") return check_nfs(condition);
  if (first == "snapshot") return check_disk_snapshot(condition);
  if (first == "site") return check_site(condition);
  if (first == "source") return check_source(condition);
  if (first == "disks" || first == "image") return check_disks(condition);
  if (first == "reply") return check_reply(condition);
  if (first == "tasks") return check_task_count(condition);
  if (first == "events") return check_events(condition);
  if (first == "alarm") return check_notices(Pattern(condition, 1), status().alarms);
  if (first.starts_with("vm")) return check_vm(condition);
  if (first.starts_with("n")) return check_node(condition);
  return check_count(condition);
}

// reply done | reply rejected PATTERN
std::string Player::check_reply(const Words& condition) const {
  const std::string& code = word(condition, 1);
  const auto is_named = [&](ReplyCode one) { return code == sim::reply_code_name(one); };
  if (std::ranges::none_of(all_values<ReplyCode>(), is_named)) {
    throw Failure("unknown reply code '{}'", code);
  }
  const Pattern pattern(condition, 2);
  if (!is_named(reply_.code)) return "it was " + sim::describe_reply(reply_);
  return condition.size() == 2 ? "" : check_notices(pattern, reply_.notices);
}

// tasks 1 migration vm1 queued PATTERN: counts the tasks with this state or result.
std::string Player::check_task_count(const Words& condition) const {
  const std::uint64_t wanted = number(word(condition, 1));
  const auto kind = value_of<TaskKind>(word(condition, 2));
  const std::string& named = word(condition, 4);
  const auto is_named = [&](auto value) { return yaml_value(value) == named; };
  if (named != "any" && std::ranges::none_of(all_values<TaskActivity>(), is_named) &&
      std::ranges::none_of(all_values<TaskOutcome>(), is_named)) {
    throw Failure("unknown state '{}'", named);
  }
  const Pattern pattern(condition, 5);
  const ClusterState* state = newest();
  if (state == nullptr) return "no daemon responds";
  std::uint64_t found = 0;
  std::string all;
  const auto tally = [&](const Task& task) {
    if (task.kind != kind || task.subject != word(condition, 3)) return;
    const std::string actual = task.ended ? std::string(yaml_value(task.result->outcome))
                                          : std::string(yaml_value(task.status->activity));
    std::vector<Notice> notices;
    if (task.ended) notices = task.result->notices;
    if (!task.ended) notices.push_back(task_progress(*state, task.id, state->time));
    const bool matches = condition.size() == 5 || check_notices(pattern, notices).empty();
    if (matches && (named == "any" || named == actual)) ++found;
    all += "\n  " + actual + ":" + list_notices(notices);
  };
  for (const Task& task : state->tasks.ended) tally(task);
  for (const auto& [id, task] : state->tasks.open) tally(task);
  return found == wanted ? "" : fmt::format("{} of these match:{}", found, all);
}

// events 2 PATTERN: counts the history events since `bootstrap` or the last `mark`.
std::string Player::check_events(const Words& condition) const {
  const std::uint64_t wanted = number(word(condition, 1));
  const Pattern pattern(condition, 2);
  const ClusterState* state = newest();
  if (state == nullptr) return "no daemon responds";
  std::uint64_t found = 0;
  std::vector<Notice> all;
  for (const auto& [sequence, event] : state->history) {
    if (sequence < marked_event_) continue;
    if (pattern.matches(event.notice)) ++found;
    all.push_back(event.notice);
  }
  return found == wanted ? "" : fmt::format("{} of these match:{}", found, list_notices(all));
}

// Checks the status of the first responsive daemon, whether or not it is synced:
// tolerates 1 too_few_votes | reported n2 unknown | reported vm2 unknown
// domain rack=a tolerated | domain rack=a too_few_votes
std::string Player::check_current(const Words& condition) const {
  for (std::uint32_t n = 1; n <= cluster().options().nodes; ++n) {
    const sim::SimNode& at = cluster().node(n);
    if (!at.responsive()) continue;
    const Reserve capacity = reserve_of(at.state(), at.state().time);
    const StatusReport report =
        report_current_status(at.state(), at.local(), at.state().time, &capacity);
    if (condition[0] == "reported") {
      const Words state = {word(condition, 1), "state", word(condition, 2)};
      return state[0].starts_with("vm") ? check_report(report.vms, state)
                                        : check_report(report.nodes, state);
    }
    if (!report.reserve) {
      return joined(condition, 0) == "reserve is unknown" ? "" : "the reserve is unknown";
    }
    if (condition[0] == "reserve") {
      const std::string other = report.reserve->checking ? "checking" : "insufficient";
      const std::string shown = report.reserve->ok ? "ok" : other;
      return "is " + shown == joined(condition, 1) ? "" : "it is " + shown;
    }
    if (condition[0] == "domain") {
      for (const ReserveReport::Domain& domain : report.reserve->domains) {
        if (domain.label + "=" + domain.value != word(condition, 1)) continue;
        const std::string result(domain.limit ? names_of(domain.limit->cause).cause : "tolerated");
        return result == word(condition, 2) ? "" : "the status has '" + result + "'";
      }
      return "the status has no such failure domain";
    }
    const std::string actual = fmt::format("{} {}", report.reserve->tolerated,
                                           names_of(report.reserve->limit.cause).cause);
    return actual == joined(condition, 1) ? "" : "the status has '" + actual + "'";
  }
  return "no daemon responds";
}

// watch-alarms [first] [CODE...]
void Player::watch_alarms(const Words& words) {
  const auto [watch, is_new] = watches_.try_emplace(&cluster());
  watch->second = {.expected = {words.begin() + 1, words.end()}, .unexpected = {}, .sampled = {}};
  if (is_new) sample_alarms(cluster());
}

// Many false alarms last only from one log entry to the next, so the state is polled often.
void Player::sample_alarms(sim::SimCluster& watched) {
  watched.env().queue.after(std::chrono::milliseconds(1),
                            [this, &watched] { sample_alarms(watched); });
  AlarmWatch& watch = watches_.at(&watched);
  for (std::uint32_t n = 1; n <= watched.options().nodes; ++n) {
    const sim::SimNode& at = watched.node(n);
    if (!at.responsive()) continue;
    const ClusterState& state = at.state();
    if (std::exchange(watch.sampled, state.position.index) == state.position.index) return;
    const Reserve capacity = reserve_of(state, state.time);
    std::vector<Notice> alarms =
        report_current_status(state, at.local(), state.time, &capacity).alarms;
    if (!watch.expected.empty() && watch.expected.front() == "first") keep_first_alarm(alarms);
    for (Notice& alarm : alarms) {
      const std::string code(alarm.code());
      if (std::ranges::count(watch.expected, code) == 0) watch.unexpected.emplace(code, alarm);
    }
    return;
  }
}

std::string Player::check_quiet() const {
  if (!watches_.contains(&cluster())) throw Failure("`watch-alarms` is missing");
  std::vector<Notice> raised;
  for (const auto& [code, alarm] : watches_.at(&cluster()).unexpected) raised.push_back(alarm);
  return raised.empty() ? "" : "these were raised:" + list_notices(raised);
}

std::string Player::check_reserve() const {
  const ClusterState* state = newest();
  if (state == nullptr) return "no daemon responds";
  const Reserve reserve = reserve_of(*state, state->time);
  if (reserve.ok) return "";
  std::string text = fmt::format("it tolerates only {} host failures", reserve.tolerated);
  if (reserve.blocking.empty()) return text;
  text += ", and not the loss of";
  for (const NodeId node : reserve.blocking.front().down) text += " " + sim::name_of(node);
  return text;
}

const ClusterState* Player::newest() const {
  if (const sim::SimNode* best = cluster().authority()) return &best->state();
  for (std::uint32_t n = 1; n <= cluster().options().nodes; ++n) {
    if (cluster().node(n).responsive()) return &cluster().node(n).state();
  }
  return nullptr;
}

// Returns the status of the node that has the newest state.
StatusReport Player::status() const {
  for (std::uint32_t n = 1; n <= cluster().options().nodes; ++n) {
    const sim::SimNode& at = cluster().node(n);
    if (at.responsive() && &at.state() == newest()) {
      return report_status(at.state(), at.local(), at.state().time);
    }
  }
  throw Failure("no daemon responds");
}

// vm1 on n4 | with vm2 | nowhere | held by n1 | state unknown | reason PATTERN | health suspect |
// secondary n2 | takeovers 1 | held-output | fault-tolerance protected
std::string Player::check_vm(const Words& condition) const {
  const std::uint32_t vm = vm_number(condition[0]);
  const std::string& what = word(condition, 1);
  if (what == "on" || what == "nowhere") {
    std::string where;
    for (const NodeId id : cluster().active_on(vm)) {
      where += (where.empty() ? "" : ",") + sim::name_of(id);
    }
    const std::string wanted = what == "on" ? word(condition, 2) : "";
    return where == wanted ? "" : "it is " + (where.empty() ? "nowhere" : "on " + where);
  }
  if (what == "secondary") {
    std::string where;
    for (const auto& [id, host] : cluster().env().world.hosts()) {
      const auto copy = host.incoming.find(sim::vm_id(vm));
      if (copy == host.incoming.end() || !copy->second.is_secondary) continue;
      where += (where.empty() ? "" : ",") + sim::name_of(id);
    }
    if (where.empty()) where = "none";
    return where == word(condition, 2) ? "" : "its secondaries are: " + where;
  }
  if (what == "takeovers") {
    const std::uint64_t count = cluster().env().world.takeovers[sim::vm_id(vm)];
    return count == number(word(condition, 2)) ? "" : fmt::format("there were {}", count);
  }
  if (what == "held-output") {
    for (const NodeId id : cluster().active_on(vm)) {
      if (cluster().env().world.host(id).domains.at(sim::vm_id(vm)).link) return "";
    }
    return "it runs alone";
  }
  if (what == "with") {
    const auto nodes = cluster().active_on(vm);
    const bool together = nodes == cluster().active_on(vm_number(word(condition, 2)));
    return together && nodes.size() == 1 ? "" : "it is not:\n" + cluster().describe();
  }
  if (what == "held") {
    const sim::SimNode* best = cluster().authority();
    if (best == nullptr) return "no node is active in a committed view";
    std::string held;
    for (const auto& [holder, observed] : best->state().vms.at(sim::vm_id(vm)).holders) {
      held += (held.empty() ? "" : ",") + sim::name_of(holder.node);
    }
    return held == word(condition, 3) ? "" : "it is held by '" + held + "'";
  }
  if (what == "state" || what == "reason" || what == "health" || what == "has-address" ||
      what == "fault-tolerance" || what == "recovery") {
    return check_report(status().vms, condition);
  }
  throw Failure("expected on, with, nowhere, held by, state, reason or health, not '{}'", what);
}

// n1 on | off | active | waiting PATTERN | state lost | reason PATTERN | runs undeclared vm9 |
// quorate | relay n2 | suspect | satellite | alarm PATTERN
std::string Player::check_node(const Words& condition) const {
  const sim::SimNode& at = node(condition[0]);
  const std::string& what = word(condition, 1);
  if (what == "on" || what == "off") {
    return at.host().powered == (what == "on") ? "" : "it is not";
  }
  if (what == "active") {
    if (!at.running()) return "it has no daemon";
    const LocalView local = at.local();
    return local.active && local.quorate ? "" : "it is not: " + render(local.waiting);
  }
  if (what == "quorate") return at.running() && at.local().quorate ? "" : "it is not";
  if (what == "waiting") {
    const Pattern pattern(condition, 2);
    return at.running() ? check_notice(pattern, at.local().waiting) : "it has no daemon";
  }
  if (what == "alarm") {
    const Pattern pattern(condition, 2);
    return at.running() ? check_notices(pattern, at.local().alarms) : "it has no daemon";
  }
  if (what == "relay" || what == "suspect" || what == "satellite") {
    if (cluster().authority() == nullptr) return "no voter is active in a committed view";
    const ClusterState& state = cluster().authority()->state();
    if (what == "satellite") return is_satellite(state, at.id()) ? "" : "it is not";
    if (what == "suspect") return is_suspect(state, at.id()) ? "" : "it is not";
    const Attachment* attachment = current_attachment(state, at.id());
    const std::string relay = attachment == nullptr ? "none" : sim::name_of(attachment->relay);
    return relay == word(condition, 2) ? "" : "its relay is " + relay;
  }
  if (what == "runs" && word(condition, 2) == "undeclared") {
    for (const UndeclaredReport& domain : status().undeclared) {
      if (domain.node == condition[0] && domain.name == word(condition, 3)) return "";
    }
    return "the status does not list it";
  }
  if (what == "has") {  // n1 has sensor [flapping]
    const auto kind = value_of<ConditionKind>(word(condition, 2));
    const bool any_phase = condition.size() == 3;
    const auto phase = any_phase ? ConditionPhase::active : value_of<ConditionPhase>(condition[3]);
    if (newest() == nullptr) return "no daemon responds";
    for (const auto& [key, one] : newest()->nodes.at(at.id()).conditions) {
      if (key.kind == kind && (any_phase || one.phase == phase)) return "";
    }
    return "it has no such condition";
  }
  if (what == "state" || what == "reason") return check_report(status().nodes, condition);
  throw Failure("expected on, off, active, waiting, state, reason, runs or has, not '{}'", what);
}

// starts 3 | stops 0 | fences 1 | exits 0: counts since `bootstrap` or the last `mark`.
std::string Player::check_count(const Words& condition) const {
  const sim::Activity& now = cluster().checkers().activity();
  const std::map<std::string, std::uint64_t> counts = {{"starts", now.starts - marked_.starts},
                                                       {"stops", now.stops - marked_.stops},
                                                       {"fences", now.fences - marked_.fences},
                                                       {"exits", now.exits - marked_.exits}};
  const auto found = counts.find(condition[0]);
  if (found == counts.end()) throw Failure("unknown condition '{}'", joined(condition));
  const std::uint64_t wanted = number(word(condition, 1));
  return found->second == wanted ? "" : fmt::format("there were {}", found->second);
}

}  // namespace clusterd::scenario
