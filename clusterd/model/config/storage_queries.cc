#include "clusterd/model/config/storage_queries.h"

#include "clusterd/notices/storage_config.h"

namespace clusterd {

const char* storage_kind(const StoragePool& pool) {
  if (pool.rbd) return "rbd";
  if (pool.mirrors) return "mirrors";
  return pool.luns.empty() ? "directory" : "luns";
}

std::vector<Finding> check_storage(const StoragePools& pools) {
  std::vector<Finding> findings;
  for (const auto& [name, pool] : pools) {
    const std::string path = "storage." + name;
    const int kinds = !pool.directory.empty() + pool.rbd.has_value() + !pool.luns.empty() +
                      pool.mirrors.has_value();
    if (kinds != 1) findings.push_back({path, notice::config_storage_kind()});
    if (pool.mirrors && pool.mirrors->nodes.size() != 2) {
      findings.push_back({path + ".mirrors.nodes", notice::config_storage_two_nodes()});
    }
    if (!pool.rbd || (pool.rbd->user.empty() && pool.rbd->secret.empty())) continue;
    if (pool.rbd->user.empty() || !Uuid::parse(pool.rbd->secret)) {
      findings.push_back({path + ".rbd.secret", notice::config_storage_secret()});
    }
  }
  return findings;
}

const char* volume_format(const StoragePool& pool, const std::string& volume) {
  return !pool.directory.empty() && volume.ends_with(".qcow2") ? "qcow2" : "raw";
}

std::vector<DeclaredVolume> declared_volumes(const VmDeclaration& vm) {
  std::vector<DeclaredVolume> volumes;
  for (const auto& [target, disk] : vm.hardware.disks) {
    volumes.push_back({target, "disks." + target, {disk.storage, disk.volume}, "", disk.size});
  }
  if (const auto& seed = vm.hardware.cloud_init) {
    volumes.push_back({kSeedTarget, "cloud_init", {seed->storage, seed->volume}, "", kSeedSize});
  }
  for (DeclaredVolume& volume : volumes) {
    const auto device = vm.domain.devices.find(std::string(kDiskKey) + volume.target);
    if (device != vm.domain.devices.end()) volume.source = device->second.writes;
  }
  return volumes;
}

}  // namespace clusterd
