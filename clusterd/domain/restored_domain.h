// Adapts the domain XML of a restore point for a VM that is declared from it.
#pragma once

#include <map>
#include <optional>
#include <pugixml.hpp>
#include <set>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/uuid.h"

namespace clusterd::domain {

struct CopyIdentity {
  std::string name;
  Uuid uuid;  // also determines the MAC addresses
};

struct DomainAdaptation {
  std::set<std::string> restored;  // the targets of the disks that will be written
  // New sources by target: an absolute path, the name of a network disk, or POOL/VOLUME.
  std::map<std::string, std::string> sources;
  std::optional<CopyIdentity> copy;  // unset: the VM replaces the original
  bool overwrite = false;            // the new sources of restored disks may exist already
};

struct AdaptedDomain {
  std::string xml;
  std::vector<std::string> omitted;  // the devices that were removed, such as "disk/vdb"
};

// Fails if a copy of the <domain> `root` could write to its firmware image.
[[nodiscard]] Status check_shared_loader(const pugi::xml_node& root);

// Returns the domain with the new sources. Restored disks lose their backing chains. A writable
// disk that is neither restored nor given a source is removed.
//
// A copy shares nothing writable with the original. It gets its own MAC addresses, firmware files,
// ports and sockets, and no host devices or QEMU arguments. A disk without a new source is placed
// beside the original's, and named after the copy. Fails if that is impossible, as it is for a
// block device, or if the firmware image is writable. A source that a copy overwrites becomes a
// raw disk, unless it is encrypted or its name ends in ".qcow2".
[[nodiscard]] Result<AdaptedDomain> adapt_domain(const std::string& xml,
                                                 const DomainAdaptation& adaptation);

}  // namespace clusterd::domain
