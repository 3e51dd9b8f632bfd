#include "resource-agents/volumes/link_answers.h"

#include <libvirt/libvirt.h>

#include <cstddef>
#include <cstdlib>
#include <map>
#include <memory>
#include <pugixml.hpp>
#include <set>
#include <span>
#include <string>

#include "clusterd/base/ip_address.h"
#include "clusterd/model/api/inquiry.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/probes/neighbors.h"

namespace clusterd::volumes {
namespace {

void add_libvirt_network(const pugi::xml_node& network, LinkAnswer& link) {
  const std::string name = network.child_value("name");
  if (link.devices.contains(network.child("bridge").attribute("name").value())) {
    link.bridge_networks.insert(name);
  }
  // A network with a bridge only routes through the devices in <forward>.
  if (!network.child("bridge").empty()) return;
  for (const pugi::xpath_node& device : network.select_nodes("forward//@dev")) {
    if (link.devices.contains(device.attribute().value())) link.macvtap_networks.insert(name);
  }
}

void add_libvirt_networks(libvirt::Session& session, std::map<std::string, LinkAnswer>& links) {
  if (!session.ensure(libvirt::Clock::now() + kAnswerTimeout)) return;
  virNetworkPtr* networks = nullptr;
  const int count = virConnectListAllNetworks(session.connection(), &networks, 0);
  if (count < 0) return;
  const std::unique_ptr<virNetworkPtr, decltype(&std::free)> list(networks, &std::free);
  for (virNetwork* network : std::span(networks, static_cast<std::size_t>(count))) {
    const libvirt::Text xml(virNetworkGetXMLDesc(network, 0));
    virNetworkFree(network);
    pugi::xml_document document;
    if (!xml || !document.load_string(xml.get())) continue;
    for (auto& [address, link] : links) add_libvirt_network(document.child("network"), link);
  }
}

}  // namespace

std::map<std::string, LinkAnswer> find_links(libvirt::Session& session,
                                             const std::set<std::string>& addresses) {
  std::map<std::string, LinkAnswer> links;
  for (const std::string& text : addresses) {
    const auto address = IpAddress::parse(text);
    if (!address) continue;
    const auto link = probes::find_direct_link(*address);
    if (!link) continue;
    if (const auto& found = link.value()) links[text] = {found->devices, found->is_bridged};
  }
  if (!links.empty()) add_libvirt_networks(session, links);
  return links;
}

}  // namespace clusterd::volumes
