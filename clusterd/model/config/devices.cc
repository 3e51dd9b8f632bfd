#include "clusterd/model/config/devices.h"

namespace clusterd {

std::set<std::string> macs_of(const Devices& devices) {
  std::set<std::string> macs;
  for (const auto& [key, device] : devices) {
    if (key.starts_with(kInterfaceKey)) macs.insert(key.substr(kInterfaceKey.size()));
  }
  return macs;
}

bool has_transient_disk(const Devices& devices) {
  for (const auto& [key, device] : devices) {
    if (device.transient) return true;
  }
  return false;
}

std::set<std::string> exclusive_disks(const Devices& devices) {
  std::set<std::string> disks;
  for (const auto& [key, device] : devices) {
    if (!device.writes.empty() && !device.shareable && key != kNvramKey) {
      disks.insert(device.writes);
    }
  }
  return disks;
}

std::set<std::string> encrypted_disks(const Devices& devices) {
  std::set<std::string> targets;
  for (const auto& [key, device] : devices) {
    if (device.writes.empty() || !key.starts_with(kDiskKey)) continue;
    for (const Need& need : device.needs) {
      if (need.details.contains(need_detail::kDecrypts)) {
        targets.insert(key.substr(kDiskKey.size()));
      }
    }
  }
  return targets;
}

bool is_host_device(const Need& need) {
  return need.kind == NeedKind::pci_device || need.kind == NeedKind::usb_device ||
         need.kind == NeedKind::scsi_device || need.kind == NeedKind::mediated_device;
}

}  // namespace clusterd
