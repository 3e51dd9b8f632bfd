// Lets a test call a replicated disk by a name of at most eight letters instead of its id.
#pragma once

#include <string>

#include "clusterd/site/delta/delta.h"

namespace clusterd::test {

// The ids have the order of the names.
[[nodiscard]] inline DiskId id_of_disk(std::string name) {
  name.resize(sizeof(DiskId::value));
  DiskId id;
  for (const char letter : name) id.value = id.value << 8 | static_cast<unsigned char>(letter);
  return id;
}

// Returns the key of the disk in site::DiskSizes.
[[nodiscard]] inline std::string key_of_disk(const std::string& name) {
  return to_string(id_of_disk(name));
}

[[nodiscard]] inline std::string name_of_disk(const std::string& key) {
  std::string name;
  for (auto rest = parse_disk_id(key).value().value; rest != 0; rest <<= 8) {
    name += static_cast<char>(rest >> 56);
  }
  return name;
}

// Returns a manifest whose disks were given by name, with their ids. Each name becomes a target.
[[nodiscard]] inline site::DeltaManifest with_disk_ids(site::DeltaManifest manifest) {
  const site::DiskSizes named = manifest.disks;
  manifest.disks.clear();
  for (const auto& [name, size] : named) {
    manifest.disks[key_of_disk(name)] = size;
    manifest.layout.push_back({id_of_disk(name), name, size});
  }
  return manifest;
}

}  // namespace clusterd::test
