#include "clusterd/ctl/config/prune.h"

#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::ctl {
namespace {

template <class Map>
std::set<std::string> undeclared_names(const Map& stored, const Map& declared) {
  std::set<std::string> names;
  for (const auto& [name, object] : stored) {
    if (!declared.contains(name)) names.insert(name);
  }
  return names;
}

}  // namespace

std::optional<Notice> check_stopped_for_pruning(std::set<std::string> vms,
                                                const StatusReport& status) {
  for (const VmReport& vm : status.vms) {
    if (vm.desired == DesiredState::stopped && vm.state == VmStatus::stopped) vms.erase(vm.name);
  }
  if (vms.empty()) return std::nullopt;
  return notice::ctl_prune_not_stopped(vms);
}

Pruning prune_undeclared(ApplyConfiguration& request, const Configuration& stored,
                         const StatusReport& status) {
  using Names = std::set<std::string>;
  const Declarations& files = request.upsert;
  if (const Names nodes = undeclared_names(stored.nodes, files.nodes); !nodes.empty()) {
    return {{}, {Finding{"", notice::ctl_prune_incomplete(nodes)}}};
  }
  Names vms = undeclared_names(stored.vms, files.vms);
  Names plans = undeclared_names(stored.recovery_plans, files.recovery_plans);
  for (const auto& [name, plan] : stored.recovery_plans) {
    if (!plan.received) continue;
    plans.erase(name);
    for (const std::string& vm : plan.vms) vms.erase(vm);
  }

  if (const auto error = check_stopped_for_pruning(vms, status)) return {{}, {Finding{"", *error}}};

  Pruning result;
  const auto warn = [&](const Notice& warning) {
    result.findings.push_back({"", warning, Severity::warning});
  };
  const auto prune = [&](const std::string& section, const Names& names, bool declares_none) {
    if (declares_none && !names.empty()) {
      warn(notice::ctl_prune_section_empty(section, names.size()));
      return Names();
    }
    for (const std::string& name : names) result.deleted.push_back(section + "." + name);
    return names;
  };
  const auto prune_all = [&](const char* section, const auto& known, const auto& declared) {
    return prune(section, undeclared_names(known, declared), declared.empty());
  };
  for (const auto& [name, vm] : stored.vms) {
    if (vm.domain.firmware_state && vms.erase(name) != 0) warn(notice::ctl_prune_firmware(name));
  }
  request.delete_vms = prune("vms", vms, files.vms.empty());
  request.delete_profiles = prune_all("profiles", stored.profiles, files.profiles);
  request.delete_resources = prune_all("resources", stored.resources, files.resources);
  Names mirrors = undeclared_names(stored.mirrors, files.mirrors);
  for (const auto& [name, vm] : stored.vms) {
    if (files.vms.contains(name) || request.delete_vms.contains(name)) continue;
    for (const std::string& mirror : mirrors_of(stored, vm.domain.devices)) mirrors.erase(mirror);
  }
  request.delete_mirrors = prune("mirrors", mirrors, files.mirrors.empty());
  request.delete_repositories = prune_all("repositories", stored.repositories, files.repositories);
  request.delete_fence_devices =
      prune_all("fence_devices", stored.fence_devices, files.fence_devices);
  // Deleting a plan would also delete its standby VMs at the other site.
  if (!plans.empty()) warn(notice::ctl_prune_plans_kept(plans));

  return result;
}

}  // namespace clusterd::ctl
