#include "resource-agents/libvirt/operations/instant_disks.h"

#include <pugixml.hpp>
#include <sstream>

#include "clusterd/domain/device.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/os/safe_file.h"

namespace clusterd::libvirt {
namespace {

std::string instant_disks_path(const std::string& run_dir, VmId vm) {
  return run_dir + "/instant-" + vm.str() + ".xml";
}

}  // namespace

Status record_instant_disks(const std::string& run_dir, VmId vm, const std::string& disks) {
  return replace_file(instant_disks_path(run_dir, vm), "<disks>" + disks + "</disks>");
}

Status forget_instant_disks(const std::string& run_dir, VmId vm) {
  return remove_file(instant_disks_path(run_dir, vm));
}

Result<std::string> with_instant_disks(const std::string& run_dir, VmId vm,
                                       const std::string& xml) {
  pugi::xml_document record;
  if (!record.load_file(instant_disks_path(run_dir, vm).c_str())) {
    return Error{"the overlays of the instant restore are not ready on this node"};
  }
  DeviceChanges changes;
  for (const pugi::xml_node& disk : record.child("disks").children("disk")) {
    const auto device = domain::read_device(disk);
    if (!device) return Error{"the record of the instant restore has an invalid disk"};
    std::ostringstream text;
    disk.print(text, "", pugi::format_raw);
    changes[device->key] = RunningDevice{.xml = text.str()};
  }
  return domain::apply_changes(xml, changes);
}

}  // namespace clusterd::libvirt
