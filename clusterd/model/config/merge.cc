#include "clusterd/model/config/merge.h"

#include <algorithm>
#include <vector>

#include "clusterd/model/config/abbreviated_list.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/model/config/vm_renames.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/renames.h"

namespace clusterd {
namespace {

template <class Map>
void overlay(Map& stored, const Map& declared) {
  for (const auto& [key, value] : declared) stored[key] = value;
}

void overlay(VmDeclarations& stored, const VmDeclarations& declared) {
  stored.overlay(declared);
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
  bool same = a.cluster == b.cluster;
  for_each_section([&](const auto& row) {
    same = same && (row.for_vms == ForVms::unrelated || a.*row.stored == b.*row.stored);
  });
  return same;
}

Configuration merge(const Configuration& stored, const Declarations& declared) {
  Configuration merged = stored;
  if (declared.cluster) merged.cluster = *declared.cluster;
  for_each_section([&](const auto& row) { overlay(merged.*row.stored, declared.*row.declared); });
  // Most changes repeat the stored XML, and overlay() would walk over all of it to find that out.
  const bool has_new_xml = std::ranges::any_of(declared.domain_xml, [&](const auto& xml) {
    const auto known = stored.domain_xml.find(xml.first);
    return known == stored.domain_xml.end() || known->second != xml.second;
  });
  if (has_new_xml) merged.domain_xml.overlay(declared.domain_xml);
  return merged;
}

Configuration with_deletions(Configuration config, const std::set<ObjectName>& deletions) {
  for (const ObjectName& object : deletions) {
    for_each_section([&](const auto& row) {
      if (row.id == object.section) (config.*row.stored).erase(object.name);
    });
  }
  return config;
}

Notice summarize_changes(const Configuration& before, const Configuration& after) {
  std::vector<Notice> changes;
  if (before.cluster != after.cluster) changes.push_back(notice::config_settings_changed());
  const VmRenames renames = renamed_vms(before.vms, after.vms);
  for (const auto& [from, to] : renames) changes.push_back(notice::config_vm_renamed(from, to));
  const Configuration renamed = with_renamed_keys(before, renames);
  for_each_section([&](const auto& row) {
    add_changes(changes, row.key, renamed.*row.stored, after.*row.stored);
  });
  return changes.empty() ? notice::config_unchanged() : abbreviated_list(std::move(changes));
}

}  // namespace clusterd
