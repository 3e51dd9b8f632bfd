#include "resource-agents/volumes/volume_store.h"

#include "clusterd/domain/generated_domain.h"
#include "resource-agents/volumes/stores.h"

namespace clusterd::volumes {

Result<block::DiskImage> find_volume(libvirt::Session& session, const StoragePool& pool,
                                     const std::string& volume, const std::string& mirror_device) {
  constexpr Duration kConnectTimeout{10000};
  const Status connected = session.ensure(libvirt::Clock::now() + kConnectTimeout);
  if (!connected) return connected.error();
  return block::find_disk_image(session, domain::domain_with_volume(pool, volume, mirror_device),
                                "vda");
}

Result<std::unique_ptr<VolumeStore>> open_store(const block::JobContext& context,
                                                const StoragePool& pool, const VolumeOrder& order) {
  const std::string& volume = order.volume.name;
  if (pool.rbd) return open_rbd_store(context, pool, volume);
  if (!pool.directory.empty()) return open_file_store(context, pool, volume);
  auto device = find_volume(context.session, pool, volume, order.source);
  if (!device) return device.error();
  return open_device_store(context, std::move(device).value());
}

Result<FreeSpace> measure_pool(libvirt::Session& session, const CheckPool& request) {
  if (request.pool.rbd) return measure_rbd_pool(session, request.pool);
  if (request.pool.mirrors) return measure_volume_group(request.volume_group);
  return request.pool.luns.empty() ? measure_directory(session, request) : measure_luns(request);
}

}  // namespace clusterd::volumes
