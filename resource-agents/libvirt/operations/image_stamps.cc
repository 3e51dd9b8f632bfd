#include "resource-agents/libvirt/operations/image_stamps.h"

#include <fmt/core.h>
#include <libvirt/libvirt.h>
#include <sys/stat.h>

#include <pugixml.hpp>
#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/os/descriptor.h"
#include "clusterd/os/image_header.h"
#include "clusterd/os/storage_user.h"
#include "resource-agents/libvirt/connection/pool_volumes.h"

namespace clusterd::libvirt {
namespace {

// Returns an empty string unless the source is a file or a volume with a path.
std::string file_of_source(virConnectPtr connection, const pugi::xml_node& source) {
  if (source.attribute("volume").empty()) return source.attribute("file").value();
  const auto path =
      volume_path(connection, source.attribute("pool").value(), source.attribute("volume").value());
  return path ? path.value() : "";
}

}  // namespace

ImageStamps stamp_images(virConnectPtr connection, const std::string& xml) {
  pugi::xml_document document;
  document.load_buffer(xml.data(), xml.size());
  ImageStamps stamps;
  std::string text;
  for (const auto& found : document.select_nodes(
           "/domain/devices/disk[driver/@type='qcow2' and not(readonly or transient)]")) {
    const std::string path = file_of_source(connection, found.node().child("source"));
    if (path.empty()) continue;
    const ActingAs acting(stand_in_for_root(path));
    // Unlike stat(), opening the file makes NFS renew its cached attributes.
    const Descriptor file = open_image(path);
    struct stat status{};
    if (!file || ::fstat(file.get(), &status) != 0 || !S_ISREG(status.st_mode)) continue;
    stamps.targets.insert(found.node().child("target").attribute("dev").value());
    text += fmt::format("{} {} {}.{};", status.st_ino, status.st_size, status.st_mtim.tv_sec,
                        status.st_mtim.tv_nsec);
  }
  if (!text.empty()) stamps.digest = fmt::format("{:016x}", digest_of(text).value);
  return stamps;
}

}  // namespace clusterd::libvirt
