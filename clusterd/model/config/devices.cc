#include "clusterd/model/config/devices.h"

namespace clusterd {

std::set<std::string> macs_of(const Devices& devices) {
  std::set<std::string> macs;
  for (const auto& [key, device] : devices) {
    if (key.starts_with(kInterfaceKey)) macs.insert(key.substr(kInterfaceKey.size()));
  }
  return macs;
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

bool is_host_device(const Need& need) {
  return need.kind == NeedKind::pci_device || need.kind == NeedKind::usb_device ||
         need.kind == NeedKind::scsi_device || need.kind == NeedKind::mediated_device;
}

}  // namespace clusterd
