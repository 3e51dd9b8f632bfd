// Generates the domain XML of a new VM with virt-install, for the libvirt of this node.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/config/node_settings.h"
#include "clusterd/ctl/vm/new_disks.h"

namespace clusterd::ctl {

struct NewDomain {
  std::string name;
  std::string os = "linux2022";  // a name from `virt-install --osinfo list`
  std::string cpu = "host-model";
  bool uefi = false;
  bool mirrored = false;     // the disks are mirrors, and other nodes may lack the ISOs
  std::uint64_t memory = 0;  // in bytes; like `max_memory`, a multiple of 1 MiB
  std::uint64_t max_memory = 0;
  std::uint64_t vcpus = 0;
  std::uint64_t max_vcpus = 0;
  std::vector<ImageFile> disks;       // the first one boots; the files need not exist
  std::vector<ImageFile> isos;        // the first one boots if that disk cannot
  std::vector<std::string> networks;  // names of bridges, or values of virt-install's --network
  std::vector<std::string> extra;     // further options of virt-install, as OPTION=VALUE
};

struct GeneratedDomain {
  std::string uuid;
  std::string xml;
};

// Returns XML with a new UUID, new MAC addresses and a versioned machine type. Changes nothing in
// libvirt, unless `extra` names a disk. Fails with the message of virt-install or virsh.
[[nodiscard]] Result<GeneratedDomain> generate_domain(const config::NodeSettings& node,
                                                      const NewDomain& wanted);

// Returns a rejection if a domain of this node, active or not, has the file `path` as a disk, or if
// libvirt cannot be queried.
[[nodiscard]] std::optional<Notice> check_no_domain_uses(const config::NodeSettings& node,
                                                         const std::string& path);

}  // namespace clusterd::ctl
