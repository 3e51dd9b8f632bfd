// Groups the active alarms by the causes in the table of alarms.
#include <fmt/core.h>

#include <algorithm>
#include <set>

#include "clusterd/base/digest.h"
#include "clusterd/notices/alarms.h"

namespace clusterd {
namespace {

using AlarmLabels = std::map<std::string, std::string>;

// The labels that distinguish the instances of one problem. The first that an alarm has names it.
constexpr const char* kObjectLabels[] = {"mirror", "vm", "node", "device", "peer", "link"};

std::string label_of(const AlarmLabels& labels, std::string_view name) {
  const auto found = labels.find(std::string(name));
  return found == labels.end() ? "" : found->second;
}

bool is_among(const std::string& value, std::string_view alternatives) {
  return ("|" + std::string(alternatives) + "|").find("|" + value + "|") != std::string::npos;
}

bool is_effect_of(const AlarmCause& row, const AlarmLabels& alarm) {
  if (!is_among(alarm.at("runbook"), row.effects)) return false;
  if (row.only.empty()) return true;
  const std::size_t sign = row.only.find('=');
  return is_among(label_of(alarm, row.only.substr(0, sign)), row.only.substr(sign + 1));
}

// Returns the index of each alarm's first cause, or its own if no other alarm explains it.
std::vector<std::size_t> find_root_causes(const std::vector<AlarmLabels>& alarms) {
  std::vector<std::size_t> roots(alarms.size());
  std::map<std::string_view, std::vector<std::size_t>> by_runbook;
  for (std::size_t i = 0; i < alarms.size(); ++i) {
    roots[i] = i;
    by_runbook[alarms[i].at("runbook")].push_back(i);
  }
  // By the order of the rows, the root of a cause is final before it is used.
  for (const AlarmCause& row : alarm_causes()) {
    std::map<std::string, std::size_t> causes;  // by the value of the label `equal`
    for (const std::size_t i : by_runbook[row.cause]) {
      if (!row.code.empty() && row.code != alarms[i].at("code")) continue;
      const std::string value = label_of(alarms[i], row.equal);
      if (row.equal.empty() || !value.empty()) causes.emplace(value, roots[i]);
    }
    for (std::size_t i = 0; i < alarms.size() && !causes.empty(); ++i) {
      if (roots[i] != i || !is_effect_of(row, alarms[i])) continue;
      const auto cause = causes.find(label_of(alarms[i], row.equal));
      if (cause != causes.end()) roots[i] = cause->second;
    }
  }
  return roots;
}

std::string problem_id(const AlarmLabels& problem) {
  constexpr std::string_view kPrefix = "alarm_";
  const std::string& code = problem.at("code");
  const std::string name = code.starts_with(kPrefix) ? code.substr(kPrefix.size()) : code;
  const std::string text = text_of_labels(problem);
  if (text == text_of_labels({{"code", code}})) return name;
  return fmt::format("{}-{:06x}", name, digest_of(text).value & 0xffffff);
}

}  // namespace

std::string remove_object_labels(AlarmLabels& labels) {
  std::string object;
  for (const char* name : kObjectLabels) {
    const auto label = labels.extract(name);
    if (label && object.empty()) object = label.mapped();
  }
  return object;
}

std::string text_of_labels(const AlarmLabels& labels) {
  std::string text;
  for (const auto& [name, value] : labels) {
    if (name != "severity" && name != "runbook") text += name + "=" + value + "\n";
  }
  return text;
}

std::vector<AlarmGroup> group_alarms(std::span<const Notice> alarms) {
  std::vector<AlarmLabels> labels;
  for (const Notice& alarm : alarms) labels.push_back(alarm_labels(alarm));
  const std::vector<std::size_t> roots = find_root_causes(labels);

  std::vector<AlarmGroup> groups;
  std::vector<std::size_t> group_of(alarms.size());
  std::map<AlarmLabels, std::size_t> problems;
  std::set<std::pair<std::size_t, std::string>> objects;
  for (std::size_t i = 0; i < alarms.size(); ++i) {
    if (roots[i] != i) continue;
    AlarmLabels problem = labels[i];
    const std::string object = remove_object_labels(problem);
    const auto [found, is_first] = problems.emplace(std::move(problem), groups.size());
    AlarmGroup& group = is_first ? groups.emplace_back() : groups[found->second];
    if (is_first) group.id = problem_id(found->first);
    group_of[i] = found->second;
    group.alarms.push_back(alarms[i]);
    const bool is_new = !object.empty() && objects.emplace(found->second, object).second;
    if (is_new && !is_first) group.also.push_back(object);
  }
  std::set<std::pair<std::size_t, std::string>> down;
  for (std::size_t i = 0; i < alarms.size(); ++i) {
    AlarmGroup& group = groups[group_of[roots[i]]];
    if (roots[i] != i) group.alarms.push_back(alarms[i]);
    group.severity = std::max(group.severity, alarm_type(alarms[i]).severity);
    const std::string vm = labels[i].at("runbook") == "VmDown" ? label_of(labels[i], "vm") : "";
    if (!vm.empty() && down.emplace(group_of[roots[i]], vm).second) group.down.push_back(vm);
  }
  std::ranges::stable_sort(groups, std::greater{}, &AlarmGroup::severity);
  return groups;
}

}  // namespace clusterd
