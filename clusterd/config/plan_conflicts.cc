#include "clusterd/config/plan_conflicts.h"

#include "clusterd/model/config/sections.h"

namespace clusterd::config {
namespace {

template <class Map>
bool has_same_entry(const Map& a, const Map& b, const std::string& name) {
  const auto in_a = a.find(name);
  const auto in_b = b.find(name);
  if (in_a == a.end() || in_b == b.end()) return in_a == a.end() && in_b == b.end();
  return in_a->second == in_b->second;
}

// A file need not repeat the name of the cluster.
bool declares_settings(ClusterSettings declared, const ClusterSettings& stored) {
  if (declared.name.empty()) declared.name = stored.name;
  return declared == stored;
}

}  // namespace

std::set<std::string> rebase_request(ApplyConfiguration& request, const Configuration& seen,
                                     const Configuration& stored, bool accepts_equal) {
  std::set<std::string> conflicts;
  if (seen.version == stored.version) return conflicts;
  std::optional<ClusterSettings>& cluster = request.upsert.cluster;
  if (cluster && seen.cluster != stored.cluster) {
    if (!declares_settings(*cluster, seen.cluster) &&
        !(accepts_equal && declares_settings(*cluster, stored.cluster))) {
      conflicts.insert("cluster");
    }
    cluster.reset();
  }
  for_each_section([&](const auto& row) {
    auto& declared = request.upsert.*row.declared;
    const auto& before = seen.*row.stored;
    const auto& now = stored.*row.stored;
    for (const std::string& name : object_names(request.upsert, row.id)) {
      if (has_same_entry(before, now, name)) continue;
      const bool is_forced = row.id == ConfigSection::vms && request.force_vms.contains(name);
      const bool is_moot = has_same_entry(declared, before, name) ||
                           (accepts_equal && has_same_entry(declared, now, name));
      if (is_forced || !is_moot) conflicts.insert(object_path({row.id, name}));
      declared.erase(name);
    }
    for (const std::string& name : object_names(request.deletions, row.id)) {
      if (!has_same_entry(before, now, name)) conflicts.insert(object_path({row.id, name}));
    }
  });
  return conflicts;
}

std::set<std::string> changed_paths(const ApplyConfiguration& request,
                                    const Configuration& stored) {
  std::set<std::string> paths;
  const std::optional<ClusterSettings>& cluster = request.upsert.cluster;
  if (cluster && !declares_settings(*cluster, stored.cluster)) paths.insert("cluster");
  for_each_section([&](const auto& row) {
    const auto& declared = request.upsert.*row.declared;
    for (const auto& entry : declared) {
      if (has_same_entry(declared, stored.*row.stored, entry.first)) continue;
      paths.insert(object_path({row.id, entry.first}));
    }
  });
  for (const ObjectName& object : request.deletions) paths.insert(object_path(object));
  return paths;
}

}  // namespace clusterd::config
