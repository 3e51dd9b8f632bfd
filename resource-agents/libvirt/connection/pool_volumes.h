// The volumes of libvirt's storage pools. Each node's libvirt lists the files of a pool only when
// it refreshes the pool, so it does not know a volume that a restore has created since. Every call
// can block on the storage.
#pragma once

#include <libvirt/libvirt.h>

#include <memory>
#include <string>

#include "clusterd/base/result.h"

namespace clusterd::libvirt {

using Volume = std::unique_ptr<virStorageVol, decltype(&virStorageVolFree)>;

// Returns the volume, for which it refreshes the pool if the volume's file exists but is not
// listed. Returns null on failure, with the cause in libvirt's last error.
[[nodiscard]] Volume find_volume(virStoragePoolPtr pool, const std::string& name);

// Returns the path of a volume. In an active pool of files, the volume may be missing.
[[nodiscard]] Result<std::string> volume_path(virConnectPtr connection, const std::string& pool,
                                              const std::string& name);

// Makes libvirt list the existing volumes that the disks of the domain `xml` name. It reports no
// failure, because the start of the domain does so for each volume that stays unknown.
void list_volumes_of(virConnectPtr connection, const std::string& xml);

}  // namespace clusterd::libvirt
