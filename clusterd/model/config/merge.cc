#include "clusterd/model/config/merge.h"

#include <algorithm>
#include <vector>

#include "clusterd/model/admin.h"
#include "clusterd/model/config/abbreviated_list.h"
#include "clusterd/notices/config.h"

namespace clusterd {
namespace {

template <class Map>
void overlay(Map& stored, const Map& declared) {
  for (const auto& [key, value] : declared) stored[key] = value;
}

template <class Object>
void add_changes(std::vector<Notice>& changes, const char* section,
                 const std::map<std::string, Object>& before,
                 const std::map<std::string, Object>& after) {
  for (const auto& [name, object] : after) {
    const auto known = before.find(name);
    if (known == before.end()) {
      changes.push_back(notice::config_object_added(section, name));
    } else if (known->second != object) {
      changes.push_back(notice::config_object_changed(section, name));
    }
  }
  for (const auto& [name, object] : before) {
    if (!after.contains(name)) changes.push_back(notice::config_object_removed(section, name));
  }
}

void add_changes(std::vector<Notice>& changes, const char* section, const VmDeclarations& before,
                 const VmDeclarations& after) {
  std::vector<Notice> removed;
  for_each_difference(before, after, [&](const std::string& name, auto* old, auto* now) {
    if (now == nullptr) return removed.push_back(notice::config_object_removed(section, name));
    changes.push_back(old == nullptr ? notice::config_object_added(section, name)
                                     : notice::config_object_changed(section, name));
  });
  changes.insert(changes.end(), removed.begin(), removed.end());
}

}  // namespace

Configuration without_memos(Configuration config) {
  config.relations = {};
  config.checked = {};
  config.measured = {};
  return config;
}

bool has_same_vm_context(const Configuration& a, const Configuration& b) {
  return a.cluster == b.cluster && a.nodes == b.nodes && a.profiles == b.profiles &&
         a.resources == b.resources && a.repositories == b.repositories && a.mirrors == b.mirrors;
}

Configuration merge(const Configuration& stored, const Declarations& declared) {
  Configuration merged = stored;
  if (declared.cluster) merged.cluster = *declared.cluster;
  overlay(merged.fence_devices, declared.fence_devices);
  overlay(merged.nodes, declared.nodes);
  overlay(merged.resources, declared.resources);
  overlay(merged.mirrors, declared.mirrors);
  overlay(merged.repositories, declared.repositories);
  overlay(merged.sites, declared.sites);
  overlay(merged.recovery_plans, declared.recovery_plans);
  overlay(merged.profiles, declared.profiles);
  merged.vms.overlay(declared.vms);
  // Most changes repeat the stored XML, and overlay() would walk over all of it to find that out.
  const bool has_new_xml = std::ranges::any_of(declared.domain_xml, [&](const auto& xml) {
    const auto known = stored.domain_xml.find(xml.first);
    return known == stored.domain_xml.end() || known->second != xml.second;
  });
  if (has_new_xml) merged.domain_xml.overlay(declared.domain_xml);
  return merged;
}

Configuration with_deletions(Configuration config, const ChangeConfiguration& change) {
  for (const auto& name : change.delete_vms) config.vms.erase(name);
  for (const auto& name : change.delete_nodes) config.nodes.erase(name);
  for (const auto& name : change.delete_fence_devices) config.fence_devices.erase(name);
  for (const auto& name : change.delete_profiles) config.profiles.erase(name);
  for (const auto& name : change.delete_resources) config.resources.erase(name);
  for (const auto& name : change.delete_mirrors) config.mirrors.erase(name);
  for (const auto& name : change.delete_repositories) config.repositories.erase(name);
  for (const auto& name : change.delete_sites) config.sites.erase(name);
  for (const auto& name : change.delete_recovery_plans) config.recovery_plans.erase(name);
  return config;
}

Notice summarize_changes(const Configuration& before, const Configuration& after) {
  std::vector<Notice> changes;
  if (before.cluster != after.cluster) changes.push_back(notice::config_settings_changed());
  add_changes(changes, "fence_devices", before.fence_devices, after.fence_devices);
  add_changes(changes, "nodes", before.nodes, after.nodes);
  add_changes(changes, "resources", before.resources, after.resources);
  add_changes(changes, "mirrors", before.mirrors, after.mirrors);
  add_changes(changes, "repositories", before.repositories, after.repositories);
  add_changes(changes, "sites", before.sites, after.sites);
  add_changes(changes, "recovery_plans", before.recovery_plans, after.recovery_plans);
  add_changes(changes, "profiles", before.profiles, after.profiles);
  add_changes(changes, "vms", before.vms, after.vms);
  return changes.empty() ? notice::config_unchanged() : abbreviated_list(std::move(changes));
}

}  // namespace clusterd
