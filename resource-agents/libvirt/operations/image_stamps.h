// Identifies the state of a VM's qcow2 files while no QEMU has them open. A rollback of the storage
// takes their bitmaps back together with the data, so only the file itself shows it (D5).
#pragma once

#include <libvirt/libvirt.h>

#include <set>
#include <string>

namespace clusterd::libvirt {

struct ImageStamps {
  std::set<std::string> targets;  // the disks that `digest` covers
  std::string digest;             // hexadecimal, and the same on every node; empty without disks
};

// Examines the writable qcow2 disks of the domain `xml`. Leaves out those that are no regular
// files, or that cannot be opened. Can block on the storage.
[[nodiscard]] ImageStamps stamp_images(virConnectPtr connection, const std::string& xml);

}  // namespace clusterd::libvirt
