#include "resource-agents/libvirt/connection/pool_volumes.h"

#include <libvirt/virterror.h>
#include <unistd.h>

#include <optional>
#include <pugixml.hpp>
#include <tuple>

#include "resource-agents/libvirt/connection/session.h"

namespace clusterd::libvirt {
namespace {

// Returns the path that the volume has or would have, if the pool is a directory of files.
std::optional<std::string> file_in_pool(virStoragePoolPtr pool, const std::string& name) {
  const Text xml(virStoragePoolGetXMLDesc(pool, 0));
  pugi::xml_document document;
  if (!xml || !document.load_string(xml.get())) return std::nullopt;
  const std::string type = document.child("pool").attribute("type").value();
  const std::string directory = document.child("pool").child("target").child_value("path");
  if ((type != "dir" && type != "fs" && type != "netfs") || !directory.starts_with('/') ||
      name.empty() || name.find('/') != std::string::npos) {
    return std::nullopt;
  }
  return directory + "/" + name;
}

Volume look_up_volume(virStoragePoolPtr pool, const std::string& name) {
  return {virStorageVolLookupByName(pool, name.c_str()), virStorageVolFree};
}

}  // namespace

Volume find_volume(virStoragePoolPtr pool, const std::string& name) {
  Volume volume = look_up_volume(pool, name);
  if (volume || last_error_code() != VIR_ERR_NO_STORAGE_VOL) return volume;
  // libvirt deactivates a pool whose refresh fails, as it does if the directory is missing.
  const auto file = file_in_pool(pool, name);
  const bool exists = file && ::access(file->c_str(), F_OK) == 0;
  if (exists && virStoragePoolRefresh(pool, 0) != 0) return volume;
  return look_up_volume(pool, name);
}

Result<std::string> volume_path(virConnectPtr connection, const std::string& pool,
                                const std::string& name) {
  const auto look_up = [&](virConnectPtr in) {
    return virStoragePoolLookupByName(in, pool.c_str());
  };
  Connection spare;
  const std::unique_ptr<virStoragePool, decltype(&virStoragePoolFree)> found(
      look_up_with_retry(connection, spare, look_up), virStoragePoolFree);
  if (!found) return last_error("cannot find the storage pool");
  const Volume volume = find_volume(found.get(), name);
  const Text path(volume ? virStorageVolGetPath(volume.get()) : nullptr);
  if (path) return std::string(path.get());
  const bool missing = last_error_code() == VIR_ERR_NO_STORAGE_VOL;
  const Error error = last_error("cannot find the volume");
  const auto file = missing ? file_in_pool(found.get(), name) : std::nullopt;
  if (file) return *file;
  return error;
}

void list_volumes_of(virConnectPtr connection, const std::string& xml) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());
  for (const auto& source : document.select_nodes("/domain/devices/disk/source[@volume]")) {
    std::ignore = volume_path(connection, source.node().attribute("pool").value(),
                              source.node().attribute("volume").value());
  }
}

}  // namespace clusterd::libvirt
