// What exists of the VMs that the cluster does not declare: domains, volumes and restore points.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "clusterd/config/identity.h"
#include "clusterd/config/volume_names.h"

namespace clusterd::config {

// Ordered by how strongly it shows that the VM has data which someone needs.
enum class VolumeOrigin : std::uint8_t {
  attempt,  // an unfinished command has created it, or is doing so
  deleted,  // a VM of this cluster has had it
  unknown,
};

struct TracedVolume {
  DefaultVolumeName parts;
  VolumeOrigin origin = VolumeOrigin::unknown;
  bool is_recorded = false;  // otherwise, even that of an attempt may turn out to have data
};

// Everything that belongs to one UUID.
struct VmTrace {
  Uuid uuid;
  std::set<std::string> nodes{};  // that have its domain
  FoundDomain domain{};           // a running one, if there is any
  std::map<VolumeName, TracedVolume> volumes{};
  std::set<std::string> repositories{};

  // Returns the strongest origin of its volumes. A domain or a restore point counts as `unknown`.
  [[nodiscard]] VolumeOrigin origin() const;
  [[nodiscard]] Notice describe() const;
};

class VmTraces {
 public:
  // `config` is the configuration after the change.
  VmTraces(const Configuration& config, const Configuration& stored, const StorageReport& storage,
           const IdentityFacts& facts);

  // Each returns the UUIDs that such a trace connects with the name.
  [[nodiscard]] std::set<Uuid> by_domain(const std::string& name) const;
  [[nodiscard]] std::set<Uuid> by_volume(const std::string& name) const;
  [[nodiscard]] std::set<Uuid> by_backup(const std::string& name) const;
  // Returns the UUIDs of all volumes with VolumeOrigin::unknown.
  [[nodiscard]] std::set<Uuid> unknown() const;

  // Returns the trace of the VM with this UUID, which has had `names`. It may be empty.
  [[nodiscard]] VmTrace of(const Uuid& uuid, const std::set<std::string>& names) const;
  // Returns whether a volume has the tag of the UUID, even one that is in use.
  [[nodiscard]] bool has_tag(const Uuid& uuid) const { return tags_.contains(tag_of(uuid)); }

 private:
  using Index = std::multimap<std::string, Uuid>;

  void add_volume(const VolumeName& volume, VolumeOrigin origin, bool is_recorded);
  void add_domain(const std::string& name, const std::string& node, const FoundDomain& domain);
  [[nodiscard]] static std::set<Uuid> look_up(const Index& index, const std::string& name);

  std::string cluster_;
  std::map<VolumeName, TracedVolume> volumes_;
  std::multimap<std::string, VolumeName> by_stem_;
  std::multimap<std::string, VolumeName> by_tag_;
  std::set<std::string> tags_;
  std::map<Uuid, VmTrace> others_;  // without volumes
  Index domains_;
  Index backups_;
};

}  // namespace clusterd::config
