#include "clusterd/web/vm_groups.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstddef>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/notices/alarms.h"
#include "clusterd/notices/render.h"
#include "clusterd/web/advice.h"

namespace clusterd::web {
namespace {

constexpr std::size_t kMaxExpandedNames = 24;
constexpr std::size_t kMaxNames = 200;          // in one list; the table of VMs has the others
constexpr std::size_t kMaxReasonsPerNode = 12;  // further VMs are listed without a reason

// Returns the VMs whose state an alarm explains. The result points into `status`.
std::set<std::string_view> alarmed_vms(const StatusReport& status) {
  std::set<std::string_view> names;
  for (const Notice& alarm : status.alarms) {
    const bool explains = alarm_type(alarm).severity == AlarmSeverity::critical ||
                          alarm.code() == "alarm_vm_stuck" || alarm.code() == "alarm_vm_shut_down";
    if (!explains) continue;
    const NoticeTree tree = tree_of(alarm);
    for (const NoticeTree& argument : tree.children) {
      if (argument.name == "vm") names.emplace(argument.part->text);
    }
  }
  return names;
}

}  // namespace

void VmGroups::add(const VmReport& vm) {
  const Tone tone = tone_of(vm.state, vm.health);
  const std::string label = vm_label(vm.state, vm.health);
  const auto find = [&](const Notice* wanted) {
    return std::ranges::find_if(groups_, [&](const Group& one) {
      if (one.tone != tone || one.label != label) return false;
      if (one.reason == nullptr || wanted == nullptr) return one.reason == wanted;
      return *one.reason == *wanted;
    });
  };
  const Notice* reason = vm.reason ? &*vm.reason : nullptr;
  auto group = find(reason);
  if (group == groups_.end() && groups_.size() >= kMaxReasonsPerNode) {
    reason = nullptr;
    group = find(reason);
  }
  if (group == groups_.end()) group = groups_.insert(group, Group{tone, label, vm.state, reason});
  group->names.push_back(vm.name);
}

bool VmGroups::quotes(const Notice& notice) const {
  return std::ranges::any_of(groups_, [&](const Group& group) {
    return group.reason != nullptr && contains_notice(*group.reason, notice);
  });
}

Json VmGroups::view(std::size_t limit) const {
  Json views = Json::array();
  if (!undeclared_.empty()) {
    // These names are not links, because `explain vm` works only for declared VMs.
    views.push_back({{"tone", css_class(Tone::warn)},
                     {"state", "undeclared"},
                     {"count", undeclared_.size()},
                     {"label", "undeclared, not protected by the cluster"},
                     {"reason", nullptr},
                     {"advice", advice_view("alarm_vm_undeclared")},
                     {"unlinked", joined(undeclared_)}});
  }
  std::vector<const Group*> sorted;
  sorted.reserve(groups_.size());
  for (const Group& group : groups_) sorted.push_back(&group);
  std::ranges::stable_sort(sorted, {}, [](const Group* group) {
    return std::tuple(group->tone, std::string_view(group->label), group->reason != nullptr);
  });
  sorted.resize(std::min(sorted.size(), limit));
  for (const Group* group : sorted) {
    Json one = vm_group(group->label, group->names);
    one["tone"] = css_class(group->tone);
    one["state"] = name_of(group->state);
    one["reason"] = group->reason == nullptr ? Json() : notice_view(*group->reason);
    one["advice"] = nullptr;
    views.push_back(std::move(one));
  }
  return views;
}

std::string vm_label(VmStatus state, Health health) {
  if (health == Health::none || health == Health::healthy || health == Health::unchecked) {
    return std::string(name_of(state));
  }
  if (health == Health::unknown) {
    return fmt::format("{}{}", name_of(state),
                       state == VmStatus::unknown ? "" : ", health unknown");
  }
  return fmt::format("{}, {}", name_of(state), as_words(name_of(health)));
}

Json vm_group(const std::string& label, const std::vector<std::string>& names) {
  const std::size_t count = names.size();
  const std::size_t listed = std::min(count, kMaxNames);
  Json shown = Json::array();
  for (std::size_t i = 0; i < listed; ++i) shown.push_back(names[i]);
  return {{"label", label},
          {"count", count},
          {"listed", listed},
          {"omitted_names", count > listed ? Json(count - listed) : Json()},
          {"collapsed", count > kMaxExpandedNames},
          {"names", std::move(shown)}};
}

Json problems_view(const StatusReport& status, std::size_t limit) {
  // A running VM has an alarm about its health as soon as that is certain.
  const auto is_listed = [](const VmReport& vm) {
    return vm.state != VmStatus::running && vm.state != VmStatus::migrating &&
           has_problem(row_of(vm));
  };
  if (limit == 0 || std::ranges::none_of(status.vms, is_listed)) return nullptr;
  const std::set<std::string_view> alarmed = alarmed_vms(status);
  VmGroups problems;
  for (const VmReport& vm : status.vms) {
    if (is_listed(vm) && !alarmed.contains(vm.name)) problems.add(vm);
  }
  Json groups = problems.view(limit);
  if (groups.empty()) return nullptr;
  return {{"groups", std::move(groups)}};
}

}  // namespace clusterd::web
