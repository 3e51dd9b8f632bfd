#include "resource-agents/libvirt/operations/page_cache.h"

#include <fcntl.h>

#include <algorithm>
#include <pugixml.hpp>
#include <string>

#include "clusterd/os/block_devices.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/image_header.h"

namespace clusterd::libvirt {

void drop_page_caches(const std::string& xml) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());
  for (const auto& source : document.select_nodes("/domain/devices/disk//source[@dev]")) {
    const std::string path = source.node().attribute("dev").value();
    const auto device = BlockDevice::at(path);
    if (!device || std::ranges::none_of(device->holders(), &BlockDevice::is_partition_map)) {
      continue;
    }
    if (const Descriptor opened = open_image(path)) {
      ::posix_fadvise(opened.get(), 0, 0, POSIX_FADV_DONTNEED);
    }
  }
}

}  // namespace clusterd::libvirt
