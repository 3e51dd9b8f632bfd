// Finds secrets and pool volumes in the files of libvirt, because a hook must not call it.
#pragma once

#include <filesystem>
#include <fstream>
#include <pugixml.hpp>
#include <string>
#include <system_error>

#include "clusterd/base/uuid.h"
#include "resource-agents/libvirt/files/block_options.h"

namespace clusterd::hook {

struct StoredObjects {
  std::string secrets = "/etc/libvirt/secrets";  // UUID.xml and UUID.base64
  std::string pools = "/run/libvirt/storage";    // NAME.xml of each active pool
};

// Like DiskLookups::secret. Fails for a secret that is ephemeral, or that libvirt has encrypted.
[[nodiscard]] inline Result<std::string> read_stored_secret(const StoredObjects& stored,
                                                            const std::string& uuid,
                                                            libvirt::SecretUsage type,
                                                            const std::string& usage) {
  const bool ceph = type == libvirt::SecretUsage::ceph;
  std::error_code error;
  for (const auto& entry : std::filesystem::directory_iterator(stored.secrets, error)) {
    std::filesystem::path file = entry.path();
    pugi::xml_document document;
    if (file.extension() != ".xml" || !document.load_file(file.c_str())) continue;
    const pugi::xml_node secret = document.child("secret");
    const pugi::xml_node use =
        secret.find_child_by_attribute("usage", "type", ceph ? "ceph" : "volume");
    const bool matches = uuid.empty()
                             ? use && usage == use.child_value(ceph ? "name" : "volume")
                             : Uuid::parse(uuid) == Uuid::parse(secret.child_value("uuid"));
    std::string value;
    if (matches && std::ifstream(file.replace_extension(".base64")) >> value) return value;
  }
  return Error{"cannot read the secret " + uuid + usage + " from " + stored.secrets};
}

// Like DiskLookups::volume_path. Fails unless the volume's name is that of a file in the pool's
// directory, which is not so for the pools of SCSI devices.
[[nodiscard]] inline Result<std::string> find_stored_volume(const StoredObjects& stored,
                                                            const std::string& pool,
                                                            const std::string& volume) {
  pugi::xml_document document;
  document.load_file((stored.pools + "/" + pool + ".xml").c_str());
  const std::string directory =
      document.child("poolstate").child("pool").child("target").child_value("path");
  const std::string path = directory + "/" + volume;
  std::error_code error;
  if (!directory.empty() && std::filesystem::exists(path, error)) return path;
  return Error{"cannot find the volume " + volume + " of the pool " + pool};
}

// Returns lookups that use these files. `stored` must outlive them.
[[nodiscard]] inline libvirt::DiskLookups lookups_in(const StoredObjects& stored) {
  return {[&stored](const std::string& uuid, libvirt::SecretUsage type, const std::string& usage) {
            return read_stored_secret(stored, uuid, type, usage);
          },
          [&stored](const std::string& pool, const std::string& volume) {
            return find_stored_volume(stored, pool, volume);
          }};
}

}  // namespace clusterd::hook
