// Derives the declaration of a VM, and the disks to restore, from a restore point.
//
// Anyone with the repository's password can forge a point. It therefore never changes an object
// that this cluster declares, and a path that it contains is never overwritten. Unless the operator
// trusts the point, its XML and its settings pass the filters (docs/decisions/0079).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/domain/restored_domain.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/data/restore.h"
#include "resource-agents/backup/protocol/manifest.h"

namespace clusterd::ctl {

using RestoreDestinations = std::map<std::string, RestoreDestination>;

// Returns the disks of the domain that receive the point's disks, except the targets in `skip`.
// None of them may be overwritten yet. Fails if the domain lacks one, or if no disk remains.
[[nodiscard]] std::variant<RestoreDestinations, Notice> find_destinations(
    const mover::Manifest& manifest, const std::set<std::string>& skip, const std::string& vm,
    const DomainFacts& domain);

// Returns why `disks` of the declared VM must not be overwritten. Each one must be the disk from
// which the point was taken, be above or below it in a backing chain, or be in `named`, which maps
// targets to the sources that the operator has given. Fails if the VM lacks a named disk.
[[nodiscard]] std::optional<Notice> check_same_disks(
    const mover::Manifest& manifest, const RestoreDestinations& disks,
    const std::map<std::string, std::string>& named, const std::string& vm,
    const DomainFacts& domain);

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
