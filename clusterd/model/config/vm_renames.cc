#include "clusterd/model/config/vm_renames.h"

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

namespace clusterd {
namespace {

// Returns the lists of VM names in a VmPolicy or a const one.
template <class Policy>
auto vm_references(Policy& policy) {
  std::vector<decltype(&*policy.start_after)> lists;
  if (policy.start_after) lists.push_back(&*policy.start_after);
  if (auto& rules = policy.placement) {
    lists.insert(lists.end(), {&rules->affinity, &rules->anti_affinity, &rules->prefer.affinity,
                               &rules->prefer.anti_affinity});
  }
  return lists;
}

bool names_renamed_vm(const VmPolicy& policy, const VmRenames& renames) {
  return std::ranges::any_of(vm_references(policy), [&](const auto* names) {
    return std::ranges::any_of(*names, [&](const auto& name) { return renames.contains(name); });
  });
}

void follow_renames(std::set<std::string>& names, const VmRenames& renames) {
  for (const std::string& name : std::exchange(names, {})) names.insert(name_after(renames, name));
}

void follow_renames(VmPolicy& policy, const VmRenames& renames) {
  for (auto* names : vm_references(policy)) follow_renames(*names, renames);
}

}  // namespace

VmRenames renamed_vms(const VmDeclarations& before, const VmDeclarations& after) {
  std::map<VmId, std::string> vacated;
  std::map<VmId, std::string> taken;
  for_each_difference(before, after, [&](const std::string& name, auto* old, auto* now) {
    if (old != nullptr && now != nullptr && old->domain.uuid == now->domain.uuid) return;
    if (old != nullptr) vacated.emplace(old->domain.uuid, name);
    if (now != nullptr) taken.emplace(now->domain.uuid, name);
  });
  VmRenames renames;
  VmRenames by_new_name;
  std::vector<std::string> occupied;
  for (const auto& [id, name] : vacated) {
    if (const auto next = taken.find(id); next != taken.end()) {
      renames.emplace(name, next->second);
      by_new_name.emplace(next->second, name);
    } else {
      occupied.push_back(name);
    }
  }
  // An omitted VM keeps its old name in turn.
  for (std::string name : occupied) {
    while (auto blocked = by_new_name.extract(name)) {
      name = blocked.mapped();
      renames.erase(name);
    }
  }
  return renames;
}

const std::string& name_after(const VmRenames& renames, const std::string& name) {
  const auto renamed = renames.find(name);
  return renamed == renames.end() ? name : renamed->second;
}

Configuration with_renamed_keys(Configuration config, const VmRenames& renames) {
  const VmDeclarations before = config.vms;
  for (const auto& [from, to] : renames) config.vms.erase(from);
  for (const auto& [from, to] : renames) config.vms.insert_or_assign(to, before.at(from));
  return config;
}

Configuration with_renamed_vms(Configuration config, const VmRenames& renames) {
  if (renames.empty()) return config;
  config = with_renamed_keys(std::move(config), renames);
  for (const auto& [name, vm] : VmDeclarations(config.vms)) {
    if (!names_renamed_vm(vm.policy, renames)) continue;
    VmDeclaration changed = vm;
    follow_renames(changed.policy, renames);
    config.vms.insert_or_assign(name, std::move(changed));
  }
  for (auto& [name, profile] : config.profiles) follow_renames(profile, renames);
  for (auto& [name, plan] : config.recovery_plans) {
    follow_renames(plan.vms, renames);
    for (auto& [vm, command] : std::exchange(plan.after_start, {})) {
      plan.after_start[name_after(renames, vm)] = std::move(command);
    }
  }
  return config;
}

}  // namespace clusterd
