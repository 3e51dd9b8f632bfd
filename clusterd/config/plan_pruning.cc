#include "clusterd/config/plan_pruning.h"

#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/notices/ctl_operator.h"

namespace clusterd::config {
namespace {

std::set<std::string> undeclared_names(const Configuration& stored, const Declarations& declared,
                                       ConfigSection section) {
  std::set<std::string> names = object_names(stored, section);
  for (const std::string& name : object_names(declared, section)) names.erase(name);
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
  if (const Names nodes = undeclared_names(stored, files, ConfigSection::nodes); !nodes.empty()) {
    return {{}, {Finding{"", notice::ctl_prune_incomplete(nodes)}}};
  }
  Names vms = undeclared_names(stored, files, ConfigSection::vms);
  Names plans = undeclared_names(stored, files, ConfigSection::recovery_plans);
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
  for (const auto& [name, vm] : stored.vms) {
    if (vm.domain.firmware_state && vms.erase(name) != 0) warn(notice::ctl_prune_firmware(name));
  }
  const auto spare_used_mirrors = [&](Names& mirrors) {
    for (const auto& [name, vm] : stored.vms) {
      // The files need not declare the mirrors of a VM whose XML is generated.
      const bool is_replaced = files.vms.contains(name) && !vm.hardware.is_set();
      if (is_replaced || request.deletions.contains({ConfigSection::vms, name})) continue;
      for (const std::string& mirror : mirrors_of(stored, vm.domain.devices)) mirrors.erase(mirror);
    }
  };
  static_assert(ConfigSection::vms < ConfigSection::mirrors, "the deleted VMs must be known first");
  for (const SectionTraits& section : all_sections()) {
    if (section.on_prune == OnPrune::keep) continue;
    Names names =
        section.id == ConfigSection::vms ? vms : undeclared_names(stored, files, section.id);
    if (section.id == ConfigSection::mirrors) spare_used_mirrors(names);
    if (!names.empty() && object_names(files, section.id).empty()) {
      warn(notice::ctl_prune_section_empty(section.key, names.size()));
      continue;
    }
    for (const std::string& name : names) {
      request.deletions.insert({section.id, name});
      result.deleted.push_back(object_path({section.id, name}));
    }
  }
  // Deleting a plan would also delete its standby VMs at the other site.
  if (!plans.empty()) warn(notice::ctl_prune_plans_kept(plans));

  return result;
}

}  // namespace clusterd::config
