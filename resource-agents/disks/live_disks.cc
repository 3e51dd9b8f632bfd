#include "resource-agents/disks/live_disks.h"

#include <pugixml.hpp>

#include "clusterd/domain/device.h"
#include "clusterd/domain/pair_domain.h"
#include "clusterd/model/vm/disks.h"

namespace clusterd::disks {
namespace {

std::string alias_of(const pugi::xml_node& device) {
  return device.child("alias").attribute("name").value();
}

std::string virtio_device_of(const pugi::xml_node& disk) {
  const std::string_view bus = disk.child("target").attribute("bus").value();
  if (bus == "virtio") return alias_of(disk);
  if (bus != "scsi") return "";
  const unsigned index = disk.child("address").attribute("controller").as_uint();
  for (const pugi::xml_node& controller : disk.parent().children("controller")) {
    const bool is_scsi = std::string_view(controller.attribute("type").value()) == "scsi";
    const bool is_virtio =
        std::string_view(controller.attribute("model").value()).starts_with("virtio");
    if (is_scsi && is_virtio && controller.attribute("index").as_uint() == index) {
      return alias_of(controller);
    }
  }
  return "";
}

}  // namespace

std::vector<LiveDisk> read_live_disks(std::string_view xml) {
  pugi::xml_document document;
  if (!document.load_buffer(xml.data(), xml.size())) return {};
  domain::show_declared_disks(document.child("domain"));
  std::vector<LiveDisk> found;
  for (const pugi::xml_node& element : document.child("domain").child("devices").children("disk")) {
    const auto device = domain::read_device(element);
    if (!device || device->facts.writes.empty() || found.size() == kMaxWatchedDisks) continue;
    LiveDisk& disk = found.emplace_back();
    disk.target = element.child("target").attribute("dev").value();
    disk.alias = alias_of(element);
    disk.index = element.child("source").attribute("index").value();
    disk.virtio = virtio_device_of(element);
    if (device->facts.shareable) continue;
    disk.file = element.child("source").attribute("file").value();
    for (const Need& need : device->facts.needs) {
      const bool is_rbd = need.detail(need_detail::kProtocol) == "rbd";
      if (is_rbd && need.detail(need_detail::kWritable) == "yes") disk.rbd = need;
    }
  }
  return found;
}

}  // namespace clusterd::disks
