#include "clusterd/engine/data/backup/policy.h"

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {

const BackupPolicy* backup_policy(const Configuration& config, const VmDeclaration& vm) {
  const BackupPolicy* policy = effective_value(config, vm, &VmPolicy::backup);
  return policy != nullptr && !policy->repository.empty() ? policy : nullptr;
}

const BackupPolicy* backup_policy(const ClusterState& state, const VmId& vm) {
  const auto found = state.vms.find(vm);
  if (found == state.vms.end()) return nullptr;
  const VmDeclaration* declaration = vm_declaration(state, found->second);
  return declaration == nullptr ? nullptr : backup_policy(state.config, *declaration);
}

Quiesce quiesce_for(const ClusterState& state, const BackupTask& task) {
  const BackupPolicy* policy = backup_policy(state, *task.vm);
  const Quiesce declared = policy != nullptr ? policy->quiesce : BackupPolicy{}.quiesce;
  if (task.kind == BackupJobKind::backup) return declared;
  const bool freezes = task.kind == BackupJobKind::snapshot && declared != Quiesce::never;
  return freezes ? Quiesce::attempt : Quiesce::never;
}

std::string copy_target(const Configuration& config, const BackupPolicy& policy) {
  if (!policy.copy_to.empty()) return policy.copy_to;
  const auto repository = config.repositories.find(policy.repository);
  return repository == config.repositories.end() ? std::string() : repository->second.copy_to;
}

std::vector<std::string> shortened_keys(const Retention& before, const Retention& after) {
  if (after.keeps_all()) return {};
  if (before.keeps_all()) return {"keep"};
  std::vector<std::string> keys;
  schema::for_each_key(before, after, [&](const auto& key, const auto& value) {
    if (value < key.value) keys.push_back("keep." + std::string(key.path()));
  });
  return keys;
}

std::string subject_of(const ClusterState& state, const BackupTask& task) {
  if (!task.vm) return task.repository;
  const auto vm = state.vms.find(*task.vm);
  return vm == state.vms.end() ? task.vm->str() : vm->second.name;
}

}  // namespace clusterd
