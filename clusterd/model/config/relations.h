// The affinity and anti-affinity rules of a configuration, indexed by VM.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/model/config/declarations.h"

namespace clusterd {

// The relations of one VM. They are symmetric, regardless of which VM declared them. All lists are
// sorted.
struct VmRelations {
  std::vector<VmId> apart;  // anti-affinity
  // The affinity group: the transitive closure of `affinity`, including the VM itself. Empty if the
  // VM has no affinity.
  std::vector<VmId> group;
  std::vector<VmId> prefer_anti_affinity;
  std::vector<VmId> prefer_affinity;
  // The VMs in `apart` that must also be in another failure domain, each with the domain's label.
  std::vector<std::pair<VmId, std::string>> apart_by;

  friend bool operator==(const VmRelations&, const VmRelations&) = default;
};

// The relations of all declared VMs. VMs without relations take no memory.
class Relations {
 public:
  // Takes O(VMs), unless remember() was called for a configuration with the same rules from which
  // this one was copied.
  explicit Relations(const Configuration& config);

  // Stores the relations in Configuration::relations, which changes no result.
  static void remember(Configuration& config);

  // The result is valid for the lifetime of this object.
  [[nodiscard]] const VmRelations& of(const VmId& vm) const;
  // Returns the VMs that have relations.
  [[nodiscard]] const std::map<VmId, VmRelations>& all() const { return *relations_; }

 private:
  std::shared_ptr<const std::map<VmId, VmRelations>> relations_;
};

}  // namespace clusterd
