#include "clusterd/web/advice.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/notices/alarm_fingerprint.h"
#include "clusterd/notices/render.h"
#include "clusterd/web/assets.h"
#include "clusterd/web/format.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxListedGroups = 50;
constexpr std::size_t kMaxRelatedAlarms = 20;  // of one group
constexpr std::size_t kMaxDownNames = 8;
constexpr std::size_t kLongMessage = 320;  // bytes; the overview shows only its first lines

using AlarmPointers = std::vector<const Notice*>;

std::string argument_for(const AlarmSubject& subject) {
  return subject.kind == AlarmSubject::Kind::vm ? "vm" : "node";
}

// Returns whether the argument is `name`, or a list that contains it.
bool has_argument(const NoticeTree& alarm, const std::string& argument, const std::string& name) {
  const auto value = std::ranges::find(alarm.children, argument, &NoticeTree::name);
  if (value == alarm.children.end()) return false;
  const auto is_it = [&](const NoticeTree& one) { return one.part->text == name; };
  if (value->part->kind != NoticePartKind::list) return is_it(*value);
  return std::ranges::any_of(value->children, is_it);
}

// The alarm about a task calls its VM `subject`.
bool is_about(const Notice& alarm, const AlarmSubject& subject) {
  const std::string& name = subject.name;
  const auto has_name = [&](const NoticePart& part) { return part.text == name; };
  if (std::ranges::none_of(alarm.parts, has_name)) return false;  // saves building the tree
  const NoticeTree tree = tree_of(alarm);
  const std::string key = argument_for(subject);
  return has_argument(tree, key, name) || has_argument(tree, key + "s", name) ||
         (key == "vm" && has_argument(tree, "subject", name));
}

Json advice_variables(const AlarmType& type, const AlarmAdvice& advice) {
  return {{"runbook", std::string("Clusterd") + type.runbook},
          {"when", advice.when},
          {"command", advice.command},
          {"acknowledge", nullptr}};
}

// Of a list, the advice names the first element, or else the `subject` of the page.
Json alarm_advice(const Notice& alarm, const AlarmSubject* subject) {
  Notice about = alarm;
  if (subject != nullptr) {
    const std::string list = argument_for(*subject) + "s";
    const NoticeTree tree = tree_of(alarm);
    const auto names = std::ranges::find(tree.children, list, &NoticeTree::name);
    if (has_argument(tree, list, subject->name) && !names->children.empty()) {
      const auto first = names->children.front().part - alarm.parts.data();
      about.parts.at(static_cast<std::size_t>(first)).text.assign(subject->name);
    }
  }
  const auto advice = advice_of(about);
  return advice ? advice_variables(alarm_type(alarm), *advice) : Json();
}

Json alarm_entry(const Notice& alarm, AlarmSeverity severity, const AlarmSubject* subject) {
  Json entry = notice_view(alarm);
  entry["severity"] = name_of(severity);
  entry["tone"] = css_class(severity == AlarmSeverity::critical ? Tone::bad : Tone::warn);
  entry["advice"] = alarm_advice(alarm, subject);
  return entry;
}

// The entry is as severe as the worst of the `shown` alarms of `group`, so that no critical one is
// hidden behind a warning. `subject` is null unless the page has one.
Json alarm_group_entry(const AlarmGroup& group, const AlarmPointers& shown,
                       const AlarmSubject* subject) {
  const Notice& first = *shown.front();
  const bool is_critical = group.severity == AlarmSeverity::critical &&
                           std::ranges::any_of(shown, [](const Notice* alarm) {
                             return alarm_type(*alarm).severity == AlarmSeverity::critical;
                           });
  Json entry =
      alarm_entry(first, is_critical ? AlarmSeverity::critical : AlarmSeverity::warning, subject);
  const bool leads = &first == &group.alarms.front();
  if (leads && !entry.at("advice").is_null()) {
    if (const auto fingerprint = fingerprint_of(group)) {
      entry["advice"]["acknowledge"] = group.id;
      entry["advice"]["fingerprint"] = *fingerprint;
    }
  }
  Json related = Json::array();
  std::size_t alike = 0;
  for (const Notice* alarm : std::span(shown).subspan(1)) {
    if (alarm->code() == first.code()) ++alike;
    if (related.size() == kMaxRelatedAlarms) continue;
    related.push_back(alarm_entry(*alarm, alarm_type(*alarm).severity, subject));
  }
  const std::size_t others = shown.size() - 1;
  std::string summary = alike == 0 ? "" : fmt::format("{} more of this kind", alike);
  if (others > alike) {
    add_to_list(summary, count_text(others - alike, "related alarm", "related alarms"));
  }
  // The page of one VM does not list the others.
  const bool lists_down = leads && (subject == nullptr || subject->kind != AlarmSubject::Kind::vm);
  const std::size_t all_down = lists_down ? group.down.size() : 0;
  Json down = Json::array();
  for (std::size_t i = 0; i < std::min(all_down, kMaxDownNames); ++i) down.push_back(group.down[i]);
  entry["related_summary"] = summary;
  entry["omitted_related"] = others == related.size() ? Json() : Json(others - related.size());
  entry["related"] = std::move(related);
  entry["long"] = text_at(entry, "message").size() > kLongMessage;
  entry["has_down"] = !down.empty();
  entry["more_down"] = all_down == down.size() ? Json() : Json(all_down - down.size());
  entry["down"] = std::move(down);
  return entry;
}

// Calls `entry_at` only with the indexes of the groups that are listed.
template <class EntryAt>
Json alarm_list(std::size_t groups, EntryAt entry_at) {
  if (groups == 0) return nullptr;
  Json expanded = Json::array();
  Json collapsed = Json::array();
  const std::size_t listed = std::min(groups, kMaxListedGroups);
  for (std::size_t i = 0; i < listed; ++i) {
    (i < kMaxExpandedGroups ? expanded : collapsed).push_back(entry_at(i));
  }
  const std::size_t further = groups - expanded.size();
  return {
      {"expanded_alarms", std::move(expanded)},
      {"collapsed_alarms", std::move(collapsed)},
      {"collapsed_text", further == 0 ? "" : count_text(further, "more problem", "more problems")},
      {"omitted_alarms", listed == groups ? Json() : Json(groups - listed)}};
}

// Returns the index of the cause in `group` that is about the VM or the node of `alarm`, or else 0.
std::size_t index_of_cause(const AlarmGroup& group, const Notice& alarm) {
  const auto labels = alarm_labels(alarm);
  for (const char* key : {"vm", "node"}) {
    const auto object = labels.find(key);
    if (object == labels.end()) continue;
    for (std::size_t i = 0; i < group.alarms.size(); ++i) {
      const Notice& cause = group.alarms[i];
      if (cause.code() != group.alarms.front().code()) break;
      if (has_argument(tree_of(cause), key, object->second)) return i;
    }
  }
  return 0;
}

// Returns "vm without backup" for an AlarmGroup::id such as "vm_without_backup-3fa2c1".
std::string problem_title(std::string_view id) {
  return as_words(id.substr(0, id.find('-')));
}

constexpr std::string_view kLinkBegin = "<a href=\"";

// Returns the path of the link that begins at `at`, without its fragment.
std::string link_path(std::string_view html, std::size_t at) {
  const std::size_t target = at + kLinkBegin.size();
  return std::string(html.substr(target, html.find_first_of("\"#", target) - target));
}

// Returns the page that has a section for `alert`, or an empty string. The index links to all
// pages. The URL has no fragment, so `autofocus` makes the browser scroll to the section.
std::string page_of_alert(const std::string& alert) {
  if (!alert.starts_with("Clusterd")) return "";
  const std::string_view index = asset("runbook-README.html");
  for (std::size_t at = 0; (at = index.find(kLinkBegin, at)) != index.npos; ++at) {
    const std::string path = link_path(index, at);
    const std::string_view page = asset("runbook-" + path.substr(0, path.rfind('.')) + ".html");
    const std::size_t heading = page.find(">" + alert + "</h2>");
    if (heading == page.npos) continue;
    return std::string(page).insert(heading, R"( tabindex="-1" autofocus)");
  }
  return "";
}

}  // namespace

Json advice_view(std::string_view code, const std::map<std::string, std::string>& arguments) {
  const AlarmType* type = find_alarm_type(code);
  return type == nullptr ? Json() : advice_variables(*type, advice_of(*type, arguments));
}

Json alarms_view(std::span<const AlarmGroup> groups) {
  return alarm_list(groups.size(), [&](std::size_t index) {
    AlarmPointers all;
    for (const Notice& alarm : groups[index].alarms) all.push_back(&alarm);
    return alarm_group_entry(groups[index], all, nullptr);
  });
}

Json warning_view(const AlarmGroup& group) {
  Json alarms = alarms_view(std::span<const AlarmGroup>(&group, 1));
  alarms.at("expanded_alarms").front()["advice"] = nullptr;
  const auto fingerprint = fingerprint_of(group);
  return {{"alarms", std::move(alarms)},
          {"acknowledged", nullptr},
          {"fingerprint", fingerprint ? Json(*fingerprint) : Json()}};
}

AlarmsAbout::AlarmsAbout(const StatusReport& status, AlarmSubject subject)
    : subject_(std::move(subject)) {
  const auto concerns = [&](const Notice& alarm) { return is_about(alarm, subject_); };
  if (std::ranges::none_of(status.alarms, concerns)) return;
  for (AlarmGroup& group : group_alarms(status.alarms)) {
    std::vector<std::size_t> shown;
    for (std::size_t i = 0; i < group.alarms.size(); ++i) {
      const Notice& alarm = group.alarms[i];
      if (!concerns(alarm)) continue;
      if (shown.empty() && alarm.code() != group.alarms.front().code()) {
        shown.push_back(index_of_cause(group, alarm));
      }
      shown.push_back(i);
    }
    if (!shown.empty()) excerpts_.push_back({std::move(group), std::move(shown)});
  }
}

Json AlarmsAbout::view() const {
  return alarm_list(excerpts_.size(), [&](std::size_t index) {
    const Excerpt& excerpt = excerpts_[index];
    AlarmPointers shown;
    for (const std::size_t i : excerpt.shown) shown.push_back(&excerpt.group.alarms[i]);
    return alarm_group_entry(excerpt.group, shown, &subject_);
  });
}

Json AlarmsAbout::unquoted(std::span<const Notice> reasons) const {
  Json left = Json::array();
  for (const Notice& reason : reasons) {
    const auto quotes = [&](const Excerpt& excerpt) {
      return std::ranges::any_of(excerpt.shown, [&](std::size_t i) {
        return contains_notice(excerpt.group.alarms[i], reason);
      });
    };
    if (std::ranges::none_of(excerpts_, quotes)) left.push_back(notice_view(reason));
  }
  return left;
}

Json acknowledged_view(const StatusReport& status, const AlarmSubject* subject) {
  Json rows = Json::array();
  for (const AcknowledgedProblem& problem : status.acknowledged) {
    AlarmPointers alarms;
    for (const Notice& alarm : problem.alarms) {
      if (subject == nullptr || is_about(alarm, *subject)) alarms.push_back(&alarm);
    }
    if (alarms.empty() && subject != nullptr) continue;
    const Acknowledgement& record = problem.record;
    const std::string title = problem_title(record.problem);
    const std::string message =
        alarms.empty()
            ? "The warning \"" + title + "\" has ended, or is raised again because it is worse"
            : render(*alarms.front());
    rows.push_back(
        {{"problem", record.problem},
         {"problem_title", title},
         {"message", message},
         {"others",
          alarms.size() <= 1 ? "" : count_text(alarms.size() - 1, "more alarm", "more alarms")},
         {"reason", record.reason},
         {"by", record.by},
         {"until", day_of(record.until) + " " + clock_of(record.until)}});
  }
  if (rows.empty()) return nullptr;
  return {{"text", count_text(rows.size(), "acknowledged warning", "acknowledged warnings")},
          {"rows", rows}};
}

// The parts are in prefix order, so those of a nested notice are adjacent.
bool contains_notice(const Notice& notice, const Notice& wanted) {
  const auto& parts = notice.parts;
  return !wanted.parts.empty() && std::search(parts.begin(), parts.end(), wanted.parts.begin(),
                                              wanted.parts.end()) != parts.end();
}

std::string runbook_html(const std::string& name) {
  constexpr std::string_view kEnd = "</a>";
  std::string html(asset("runbook-" + name + ".html"));
  if (html.empty()) html = page_of_alert(name);
  for (std::size_t at = 0; (at = html.find(kLinkBegin, at)) != html.npos; ++at) {
    const std::string path = link_path(html, at);
    if (path.starts_with("../")) {
      const std::size_t text = html.find('>', at) + 1;
      html.replace(html.find(kEnd, at), kEnd.size(), " (<code>" + path.substr(3) + "</code>)");
      html.erase(at, text - at);
    } else if (path.ends_with(".md")) {
      html.erase(at + kLinkBegin.size() + path.size() - 3, 3);
    }
  }
  return html;
}

}  // namespace clusterd::web
