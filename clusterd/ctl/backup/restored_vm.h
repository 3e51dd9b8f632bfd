// Derives the declaration of a VM, and the disks to restore, from a restore point.
//
// Anyone with the repository's password can forge a point. It therefore never changes an object
// that this cluster declares, and a path that it contains is never overwritten. Unless the operator
// trusts the point, its XML and its settings pass the filters
// (docs/design/sites.md#foreign-declarations).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/backup/protocol/manifest.h"
#include "clusterd/domain/restored_domain.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/data/point_disks.h"
#include "clusterd/model/data/restore.h"

namespace clusterd::ctl {

using RestoreDestinations = std::map<std::string, RestoreDestination>;

// Returns the disks of a point. Its manifest decides which ones are stored, and `listed`, which
// comes from its seal, adds their ids and the other disks. Accepts a forged point.
[[nodiscard]] SavedDisks saved_disks(const mover::Manifest& manifest, const PointDisks& listed);

struct NewVmOptions {
  std::optional<domain::CopyIdentity> copy;    // unset: the VM keeps its identity
  std::map<std::string, std::string> sources;  // see DomainAdaptation
  std::set<std::string> skip;
  bool overwrite = false;    // applies only to `sources`, and to libvirt's default firmware files
  bool trust_point = false;  // the point passes no filter
  std::set<std::string> bridges;  // see PointAllowance
  // The name or the UUID by which the operator has selected the point. A copy may use what the
  // declared VM of that name uses. Empty: the point's name is not checked.
  std::string selected;
  std::string original_xml;  // the domain XML of that VM, if it is declared
  KnownDisks original_disks{};
  PointDisks point_disks{};  // see saved_disks()
};

// Returns the declared VM with that name or UUID, or an empty string if there is none.
[[nodiscard]] std::string find_original(const Configuration& config, const std::string& selected);

struct NewVm {
  std::string name;
  VmDeclaration declaration;
  std::string xml;
  RestoreDestinations disks;
  bool overwrite_firmware = false;
  std::vector<Notice> omissions;  // the devices and settings of the original that it lacks
  std::set<std::string> dropped;  // by the filters; one of the omissions lists them
};

// Returns the VM to add to `config`. It omits references to nodes, VMs and repositories that
// `config` lacks. The settings of an unknown profile become its own. Fails if the name or the UUID
// is in use, if the point's files are invalid, or if it needs a disk, a network or a
// secret that neither the operator nor the original provides.
[[nodiscard]] std::variant<NewVm, Notice> plan_new_vm(const mover::Manifest& manifest,
                                                      const Configuration& config,
                                                      const NewVmOptions& options);

}  // namespace clusterd::ctl
