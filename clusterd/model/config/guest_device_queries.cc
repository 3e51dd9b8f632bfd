#include "clusterd/model/config/guest_device_queries.h"

#include <set>
#include <string>

#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/devices.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/vm/guest_devices.h"

namespace clusterd {

std::set<std::string> guest_devices_of(const Configuration& config, const Devices& devices) {
  std::set<std::string> names;
  for (const auto& [key, device] : devices) {
    for (const Need& need : device.needs) {
      if (need.kind == NeedKind::writable_device && mirror_at(config, need.name) == nullptr) {
        names.insert(need.name);
      } else if (need.kind == NeedKind::pool_volume &&
                 need.details.contains(need_detail::kWritable)) {
        names.insert(kPoolVolumePrefix + need.name);
      }
    }
  }
  return names;
}

std::set<std::string> declared_guest_devices(const Configuration& config) {
  std::set<std::string> names;
  for (const auto& [name, vm] : config.vms) {
    names.merge(guest_devices_of(config, vm.domain.devices));
  }
  for (const auto& [name, pool] : config.storage) {
    for (const auto& [lun, path] : pool.luns) names.insert(path);
  }
  return names;
}

}  // namespace clusterd
