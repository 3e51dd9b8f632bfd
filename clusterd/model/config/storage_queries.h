// Queries on the declared storage, and on the volumes that VMs declare in it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/vm/volume.h"

namespace clusterd {

// The target of the disk with the cloud-init data, and its size in bytes.
inline constexpr const char* kSeedTarget = "sda";
inline constexpr std::uint64_t kSeedSize = 4U << 20;

// Returns the name of the key that determines the kind of the storage, such as "rbd".
// Precondition: check_storage() has no finding for it.
[[nodiscard]] const char* storage_kind(const StoragePool& pool);

// Returns the errors in the declarations themselves, without regard to other sections.
[[nodiscard]] std::vector<Finding> check_storage(const StoragePools& pools);

// Returns the image format of a volume: qcow2 for a file whose name ends in .qcow2, or else raw.
[[nodiscard]] const char* volume_format(const StoragePool& pool, const std::string& volume);

// A disk of a VM whose XML is generated.
struct DeclaredVolume {
  std::string target;
  std::string path;  // of its key below the VM, for findings: "disks.vda" or "cloud_init"
  VolumeName name;
  std::string source;  // its identity (disk_identity.h); empty while the VM has no XML
  std::optional<std::uint64_t> size;  // the minimum bytes
};

// Returns the disks of the VM by target, followed by its seed disk. Returns none for a VM with its
// own XML.
[[nodiscard]] std::vector<DeclaredVolume> declared_volumes(const VmDeclaration& vm);

}  // namespace clusterd
