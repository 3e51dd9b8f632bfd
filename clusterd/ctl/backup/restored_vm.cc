#include "clusterd/ctl/backup/restored_vm.h"

#include "clusterd/config/declarations_file.h"
#include "clusterd/domain/domain.h"
#include "clusterd/domain/point_domain.h"
#include "clusterd/domain/source.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/model/config/foreign_policy.h"
#include "clusterd/model/config/labels.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/notices/restore.h"

namespace clusterd::ctl {
namespace {

// Returns the VM's own settings, completed by those of its profile.
VmPolicy with_inherited(const VmPolicy& own, const VmPolicy* profile) {
  VmPolicy policy = own;
  if (profile == nullptr) return policy;
  schema::for_each_key(policy, *profile, [](const auto& key, const auto& inherited) {
    if (!key.value) key.value = inherited;
  });
  policy.description = own.description;  // is not inherited
  return policy;
}

// Returns the declaration in the point. The settings of its profile become its own, unless it
// replaces the original and this cluster has a profile of that name. A point that is not trusted
// cannot select a profile that has a setting which the filter would drop.
Result<VmDeclaration> saved_declaration(const mover::Manifest& manifest,
                                        const Configuration& config, const NewVmOptions& options) {
  const auto file = manifest.files.find(mover::kDeclarationFile);
  if (file == manifest.files.end()) return VmDeclaration{};
  const config::LoadedDeclarations loaded =
      config::parse_declarations("the point's declaration", file->second);
  if (!loaded.errors.empty()) return Error{loaded.errors.front().message};
  const auto found = loaded.declarations.vms.find(manifest.vm_name);
  if (found == loaded.declarations.vms.end()) return Error{"its declaration lacks the VM"};
  VmDeclaration vm = found->second;
  vm.disk_sizes.clear();  // the restored disks have their sizes, and others may be omitted
  if (const VmPolicy* declared = profile_of(config, vm); declared != nullptr && !options.copy) {
    if (options.trust_point || dropped_keys(*declared, filter_policy(*declared)).empty()) return vm;
  }
  const auto profile = loaded.declarations.profiles.find(vm.profile);
  if (profile != loaded.declarations.profiles.end()) {
    vm.policy = with_inherited(vm.policy, &profile->second);
  }
  vm.profile.clear();
  return vm;
}

// A copy does not take part in the original's service, and its checks must not reach the original.
void detach_from_original(VmPolicy& policy) {
  policy.state = DesiredState::stopped;
  policy.group.reset();
  policy.labels.reset();
  policy.start_after.reset();
  if (policy.health) policy.health->address.clear();
  if (!policy.placement) return;
  PlacementRules& rules = *policy.placement;
  for (auto* vms : {&rules.affinity, &rules.anti_affinity, &rules.prefer.affinity,
                    &rules.prefer.anti_affinity}) {
    vms->clear();
  }
}

// A VM may be restored into a cluster whose nodes have other labels.
void omit_unknown_labels(const Configuration& config, PlacementRules& rules,
                         std::vector<Notice>& omissions) {
  std::erase_if(rules.node_selector, [&](const auto& entry) {
    const auto domains = failure_domains(config, entry.first);
    const auto exists = [&](const std::string& value) { return domains.contains(value); };
    if (std::ranges::any_of(entry.second, exists)) return false;
    omissions.push_back(notice::ctl_restore_name_omitted("placement.node_selector", entry.first));
    return true;
  });
  std::string& by = rules.anti_affinity_by;
  if (rules.anti_affinity.empty()) by.clear();
  const auto has_label = [&](const auto& node) { return node.second.labels.contains(by); };
  if (by.empty() || std::ranges::all_of(config.nodes, has_label)) return;
  omissions.push_back(notice::ctl_restore_name_omitted("placement.anti_affinity_by", by));
  by.clear();
}

void omit_unknown_names(const Configuration& config, VmPolicy& policy,
                        std::vector<Notice>& omissions) {
  const auto keep_known = [&](const char* key, auto& names, const auto& declared) {
    std::erase_if(names, [&](const std::string& name) {
      if (declared.contains(name)) return false;
      omissions.push_back(notice::ctl_restore_name_omitted(key, name));
      return true;
    });
  };
  if (policy.start_after) keep_known("start_after", *policy.start_after, config.vms);
  if (policy.placement) {
    PlacementRules& rules = *policy.placement;
    keep_known("placement.allow", rules.allow, config.nodes);
    keep_known("placement.avoid", rules.avoid, config.nodes);
    keep_known("placement.affinity", rules.affinity, config.vms);
    keep_known("placement.anti_affinity", rules.anti_affinity, config.vms);
    for (auto& tier : rules.prefer.nodes) keep_known("placement.prefer.nodes", tier, config.nodes);
    std::erase_if(rules.prefer.nodes, [](const auto& tier) { return tier.empty(); });
    omit_unknown_labels(config, rules, omissions);
    keep_known("placement.prefer.affinity", rules.prefer.affinity, config.vms);
    keep_known("placement.prefer.anti_affinity", rules.prefer.anti_affinity, config.vms);
  }
  if (!policy.backup) return;
  const auto is_unknown = [&](const char* key, const std::string& name) {
    if (name.empty() || config.repositories.contains(name)) return false;
    omissions.push_back(notice::ctl_restore_name_omitted(key, name));
    return true;
  };
  if (is_unknown("backup.copy_to", policy.backup->copy_to)) policy.backup->copy_to.clear();
  if (is_unknown("backup.repository", policy.backup->repository)) policy.backup.reset();
}

void filter_saved_policy(const Configuration& config, const NewVmOptions& options, NewVm& vm) {
  VmPolicy trusted;
  const auto original = config.vms.find(find_original(config, options.selected));
  if (options.copy && original != config.vms.end()) {
    trusted = with_inherited(original->second.policy, profile_of(config, original->second));
  }
  const VmPolicy saved = vm.declaration.policy;
  vm.declaration.policy = filter_policy(saved, trusted);
  vm.dropped.merge(dropped_keys(saved, vm.declaration.policy));
  // With a higher priority, its own or that of a profile, the VM could preempt others.
  const std::uint32_t limit = trusted.priority.value_or(kDefaultPriority);
  const std::uint32_t* priority = effective_value(config, vm.declaration, &VmPolicy::priority);
  if ((priority != nullptr ? *priority : kDefaultPriority) > limit) {
    vm.declaration.policy.priority = limit;
    vm.dropped.insert("priority");
  }
}

std::optional<Notice> adapt_saved_domain(const mover::Manifest& manifest,
                                         const NewVmOptions& options, NewVm& vm) {
  const auto invalid = [&](const std::string& reason) {
    return notice::ctl_restore_invalid_domain(vm.name, reason);
  };
  const auto saved = manifest.files.find(mover::kDomainFile);
  if (saved == manifest.files.end()) return invalid("it has no domain XML");
  domain::DomainAdaptation adaptation{{}, options.sources, options.copy, options.overwrite};
  for (const mover::ManifestDisk& disk : manifest.disks) {
    if (!options.skip.contains(disk.target)) adaptation.restored.insert(disk.target);
  }
  std::string xml = saved->second;
  if (!options.trust_point) {
    domain::PointDomain filtered =
        domain::point_domain(vm.name, xml, adaptation, {options.original_xml, options.bridges});
    if (!filtered.problems.empty()) return filtered.problems.front();
    xml = std::move(filtered.xml);
    vm.dropped.merge(filtered.dropped);
  }
  const auto adapted = domain::adapt_domain(xml, adaptation);
  if (!adapted) return invalid(adapted.error().message);
  vm.xml = adapted.value().xml;
  for (const std::string& device : adapted.value().omitted) {
    vm.omissions.push_back(notice::ctl_restore_device_omitted(device));
  }
  domain::Reading reading = domain::read(vm.xml, vm.name);
  if (!reading.problems.empty()) return invalid(reading.problems.front().message);
  vm.declaration.domain = std::move(reading.facts);
  return std::nullopt;
}

}  // namespace

std::variant<RestoreDestinations, Notice> find_destinations(const mover::Manifest& manifest,
                                                            const std::set<std::string>& skip,
                                                            const std::string& vm,
                                                            const DomainFacts& domain) {
  for (const std::string& target : skip) {
    if (manifest.find_disk(target) == nullptr) return notice::ctl_restore_unknown_target(target);
  }
  RestoreDestinations disks;
  for (const mover::ManifestDisk& disk : manifest.disks) {
    if (skip.contains(disk.target)) continue;
    const auto device = domain.devices.find(std::string(kDiskKey) + disk.target);
    if (device == domain.devices.end() || device->second.writes.empty()) {
      return notice::ctl_restore_disk_missing(vm, disk.target);
    }
    disks[disk.target].source = device->second.writes;
  }
  if (disks.empty()) return notice::ctl_restore_no_disk();
  return disks;
}

std::optional<Notice> check_same_disks(const mover::Manifest& manifest,
                                       const RestoreDestinations& disks,
                                       const std::map<std::string, std::string>& named,
                                       const std::string& vm, const DomainFacts& domain) {
  for (const auto& [target, source] : named) {
    const auto disk = disks.find(target);
    const std::string identity = source.starts_with('/') ? domain::path_identity(source) : source;
    if (disk == disks.end() || !is_same_disk(disk->second.source, identity)) {
      return notice::ctl_restore_declared(vm);
    }
  }
  auto saved = manifest.files.find(mover::kRunningDomainFile);
  if (saved == manifest.files.end()) saved = manifest.files.find(mover::kDomainFile);
  Devices captured;
  if (saved != manifest.files.end()) captured = domain::read(saved->second).facts.devices;
  const auto is_above = [](const DeviceFacts& upper, const DeviceFacts& lower) {
    return std::ranges::any_of(
        upper.reads, [&](const std::string& layer) { return is_same_disk(layer, lower.writes); });
  };
  for (const auto& [target, disk] : disks) {
    const std::string key = std::string(kDiskKey) + target;
    const DeviceFacts& now = domain.devices.at(key);
    const DeviceFacts then = captured.contains(key) ? captured.at(key) : DeviceFacts{};
    if (named.contains(target) || is_same_disk(now.writes, then.writes)) continue;
    if (is_above(now, then) || is_above(then, now)) continue;
    return notice::ctl_restore_other_disk(vm, target, std::string(without_servers(now.writes)),
                                          then.writes);
  }
  return std::nullopt;
}

std::string find_original(const Configuration& config, const std::string& selected) {
  if (config.vms.contains(selected)) return selected;
  const auto uuid = Uuid::parse(selected);
  for (const auto& [name, vm] : config.vms) {
    if (uuid && vm.domain.uuid == VmId{*uuid}) return name;
  }
  return "";
}

std::variant<NewVm, Notice> plan_new_vm(const mover::Manifest& manifest,
                                        const Configuration& config, const NewVmOptions& options) {
  NewVm vm;
  vm.name = options.copy ? options.copy->name : manifest.vm_name;
  if (!is_name(vm.name)) return notice::ctl_restore_invalid_name(vm.name);
  if (config.vms.contains(vm.name)) return notice::ctl_restore_name_taken(vm.name);
  const auto selected_uuid = Uuid::parse(options.selected);
  if (!options.copy && !options.selected.empty() && !selected_uuid && options.selected != vm.name) {
    return notice::ctl_restore_other_name(options.selected, vm.name);
  }
  auto saved = saved_declaration(manifest, config, options);
  if (!saved) return notice::ctl_restore_invalid_domain(vm.name, saved.error().message);
  vm.declaration = std::move(saved).value();
  if (const auto problem = adapt_saved_domain(manifest, options, vm)) return *problem;
  const DomainFacts& domain = vm.declaration.domain;
  for (const auto& [name, other] : config.vms) {
    if (other.domain.uuid == domain.uuid) return notice::ctl_restore_uuid_taken(name);
  }
  if (!options.copy && selected_uuid && domain.uuid != VmId{*selected_uuid}) {
    return notice::ctl_restore_other_uuid(vm.name, domain.uuid.str());
  }
  if (!options.trust_point) filter_saved_policy(config, options, vm);
  if (!vm.dropped.empty()) vm.omissions.push_back(notice::ctl_restore_dropped(vm.dropped));
  if (options.copy) detach_from_original(vm.declaration.policy);
  omit_unknown_names(config, vm.declaration.policy, vm.omissions);

  auto disks = find_destinations(manifest, options.skip, vm.name, domain);
  if (const auto* problem = std::get_if<Notice>(&disks)) return *problem;
  vm.disks = std::get<RestoreDestinations>(std::move(disks));
  for (auto& [target, disk] : vm.disks) {
    disk.overwrite = options.overwrite && options.sources.contains(target);
  }
  // libvirt names its default firmware files after the name and the UUID of the domain. A forged
  // point could choose those of a domain outside the cluster, except for a copy.
  vm.overwrite_firmware = options.overwrite && (options.copy || options.trust_point) &&
                          !domain.devices.contains(std::string(kNvramKey));
  return vm;
}

}  // namespace clusterd::ctl
