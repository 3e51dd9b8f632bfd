#include "clusterd/engine/whatif/retention_changes.h"

#include <map>
#include <string>
#include <utility>

#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/notices/backup_server.h"

namespace clusterd {
namespace {

bool is_pruned_by_cluster(const Configuration& config, const BackupPolicy& policy) {
  const std::string copy = copy_target(config, policy);
  return !config.repositories.at(policy.repository).append_only ||
         (!copy.empty() && !config.repositories.at(copy).append_only);
}

}  // namespace

std::vector<Finding> retention_findings(const Configuration& before, const Configuration& after) {
  std::map<std::string, Notice> warnings;  // by path, because VMs share their profile's policy
  for (const auto& [name, vm] : after.vms) {
    const BackupPolicy* policy = backup_policy(after, vm);
    if (policy == nullptr) continue;
    const auto old_vm = before.vms.find(name);
    const BackupPolicy* old =
        old_vm == before.vms.end() ? nullptr : backup_policy(before, old_vm->second);
    if (policy->keep == (old == nullptr ? Retention{} : old->keep)) continue;
    const std::string path =
        (vm.policy.backup ? "vms." + name : "profiles." + vm.profile) + ".backup.keep";
    if (!is_pruned_by_cluster(after, *policy)) {
      if (policy->keep.keeps_all()) continue;
      warnings.emplace(path, notice::retention_not_applied(policy->repository));
    } else if (old != nullptr) {
      const auto keys = shortened_keys(old->keep, policy->keep);
      if (!keys.empty()) warnings.emplace(path, notice::retention_shortened(keys));
    }
  }
  for (const auto& [name, repository] : after.repositories) {
    const auto old = before.repositories.find(name);
    if (old != before.repositories.end() && old->second.append_only && !repository.append_only) {
      warnings.emplace("repositories." + name, notice::repository_no_longer_append_only());
    }
  }
  const auto compare = [&](const std::string& path, Duration old, Duration now) {
    if (now < old) warnings.emplace(path, notice::point_history_shortened(old, now));
  };
  for (const auto& [name, plan] : after.recovery_plans) {
    const auto old = before.recovery_plans.find(name);
    if (old == before.recovery_plans.end()) continue;
    compare("recovery_plans." + name + ".history", old->second.history, plan.history);
  }
  for (const auto& [name, site] : after.sites) {
    const auto old = before.sites.find(name);
    if (old == before.sites.end()) continue;
    compare("sites." + name + ".min_point_age", old->second.min_point_age, site.min_point_age);
    const auto keys = shortened_keys(old->second.backup_keep, site.backup_keep);
    if (keys.empty()) continue;
    warnings.emplace("sites." + name + ".backup_keep", notice::retention_shortened(keys));
  }
  std::vector<Finding> findings;
  for (auto& [path, warning] : warnings) {
    findings.push_back({path, std::move(warning), Severity::warning});
  }
  return findings;
}

}  // namespace clusterd
