// The kinds of storage. Each function has the contract of its namesake in volume_store.h.
#pragma once

#include "resource-agents/volumes/volume_store.h"

namespace clusterd::volumes {

using OpenedStore = Result<std::unique_ptr<VolumeStore>>;

[[nodiscard]] OpenedStore open_file_store(const block::JobContext& context, const StoragePool& pool,
                                          const std::string& volume);
[[nodiscard]] Result<FreeSpace> measure_directory(libvirt::Session& session,
                                                  const CheckPool& request);

[[nodiscard]] OpenedStore open_rbd_store(const block::JobContext& context, const StoragePool& pool,
                                         const std::string& volume);
[[nodiscard]] Result<FreeSpace> measure_rbd_pool(libvirt::Session& session,
                                                 const StoragePool& pool);

// For a LUN or a mirror.
[[nodiscard]] OpenedStore open_device_store(const block::JobContext& context,
                                            block::DiskImage device);
[[nodiscard]] Result<FreeSpace> measure_luns(const CheckPool& request);
[[nodiscard]] Result<FreeSpace> measure_volume_group(const std::string& name);

}  // namespace clusterd::volumes
