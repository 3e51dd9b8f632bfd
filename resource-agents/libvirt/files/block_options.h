// Translates the <disk> element of libvirt into QEMU's block options. It does not call libvirt, so
// that the hook can use it too.
#pragma once

#include <functional>
#include <map>
#include <nlohmann/json.hpp>
#include <pugixml.hpp>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::libvirt {

enum class SecretUsage { volume, ceph };

// Finds the objects of libvirt to which a disk refers.
struct DiskLookups {
  // Returns the value in base64 of the secret with this `uuid`, or else with this usage.
  std::function<Result<std::string>(const std::string& uuid, SecretUsage, const std::string& usage)>
      secret;
  std::function<Result<std::string>(const std::string& pool, const std::string& volume)>
      volume_path;
};

// Returns the options of a file, a block device, a volume with a path, or an RBD or NBD disk, with
// its backing chain. Adds the values of its secrets to `secrets`, by their id in the options. Fails
// for any other kind of disk, and if a lookup fails.
[[nodiscard]] Result<nlohmann::json> read_block_options(
    const pugi::xml_node& disk, const DiskLookups& lookups,
    std::map<std::string, std::string>& secrets);

// Appends the options for `secrets` to the `command` of one of QEMU's tools. Returns the files in
// memory that the tool must get as its descriptors 3, 4 and so on. Fails if one cannot be created.
[[nodiscard]] Result<std::vector<Descriptor>> pass_secrets(
    const std::map<std::string, std::string>& secrets, std::vector<std::string>& command);

}  // namespace clusterd::libvirt
