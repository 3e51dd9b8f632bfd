#include "clusterd/ctl/mirror/drbd_dump.h"

#include <algorithm>
#include <pugixml.hpp>

#include "clusterd/notices/ctl_mirror.h"

namespace clusterd::ctl {
namespace {

std::optional<std::string> node_of_drbd_host(const std::string& host,
                                             const std::set<std::string>& nodes) {
  if (nodes.contains(host)) return host;
  const auto matches = [&](const std::string& node) {
    return node.starts_with(host + ".") || host.starts_with(node + ".");
  };
  if (std::ranges::count_if(nodes, matches) != 1) return std::nullopt;
  return *std::ranges::find_if(nodes, matches);
}

}  // namespace

std::variant<MirrorDeclaration, Notice> adopt_drbd_resource(const std::string& dump,
                                                            const std::string& resource,
                                                            const std::set<std::string>& nodes) {
  pugi::xml_document document;
  if (const auto parsed = document.load_buffer(dump.data(), dump.size()); !parsed) {
    return notice::drbd_dump_failed(std::string(parsed.description()));
  }
  const pugi::xml_node root = document.child("config") ? document.child("config") : document.root();
  const auto element = root.find_child_by_attribute("resource", "name", resource.c_str());
  if (!element) return notice::drbd_resource_unknown(resource);
  if (element.select_nodes("host").size() != 2 || element.select_node(".//proxy")) {
    return notice::drbd_needs_two_hosts(resource);
  }
  MirrorDeclaration mirror;
  for (const pugi::xml_node host : element.children("host")) {
    const pugi::xml_node volume = host.child("volume");
    const pugi::xml_node address = host.child("address");
    ExistingCopy copy{volume.child_value("disk"), volume.child_value("meta-disk"),
                      address.child_value()};
    if (copy.metadata == "internal") copy.metadata.clear();
    const bool is_tcp = std::string_view(address.attribute("family").value()).starts_with("ipv");
    if (!is_tcp || copy.device.starts_with("/dev/drbd"))
      return notice::drbd_needs_two_hosts(resource);
    if (volume.attribute("vnr").as_int(-1) != 0 || volume.next_sibling("volume") ||
        !copy.device.starts_with('/') || volume.child("meta-disk").attribute("index")) {
      return notice::drbd_needs_one_volume(resource);
    }
    const std::string name = host.attribute("name").value();
    const auto node = node_of_drbd_host(name, nodes);
    if (!node) return notice::drbd_host_unknown(resource, name);
    const unsigned number = volume.child("device").attribute("minor").as_uint();
    const unsigned port = address.attribute("port").as_uint();
    if (mirror.nodes.empty()) {
      mirror.minor = number;
      mirror.port = static_cast<std::uint16_t>(port);
    }
    if (mirror.minor != number || mirror.port != port) return notice::drbd_numbers_differ(resource);
    mirror.nodes.push_back(*node);
    mirror.existing[*node] = copy;
  }
  return mirror;
}

}  // namespace clusterd::ctl
