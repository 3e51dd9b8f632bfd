#include "clusterd/config/nat_networks.h"

#include <pugixml.hpp>
#include <string_view>
#include <utility>

#include "clusterd/notices/config_check.h"

namespace clusterd::config {
namespace {

bool is_libvirt_bridge(std::string_view name) {
  constexpr std::string_view kPrefix = "virbr";
  return name.starts_with(kPrefix) && name.size() > kPrefix.size() &&
         name.find_first_not_of("0123456789", kPrefix.size()) == name.npos;
}

}  // namespace

std::vector<Finding> check_nat_networks(const Declarations& declared, const std::string& name,
                                        const UsesNat& uses_nat) {
  const VmDeclaration& vm = declared.vms.at(name);
  std::vector<Finding> warnings;
  const auto warn = [&](const std::string& key, Notice problem) {
    warnings.push_back({"vms." + name + key, std::move(problem), Severity::warning});
  };
  for (const auto& [key, network] : vm.hardware.networks) {
    if (!is_libvirt_bridge(network.bridge)) continue;
    warn(".networks." + key + ".bridge", notice::config_nat_network(network.bridge));
  }
  const auto xml = declared.domain_xml.find(vm.domain.xml);
  if (vm.hardware.is_set() || xml == declared.domain_xml.end()) return warnings;
  pugi::xml_document document;
  if (!document.load_string(xml->second.text().c_str())) return warnings;  // the loader reports it
  for (const auto& nic : document.child("domain").child("devices").children("interface")) {
    const std::string network = nic.child("source").attribute("network").value();
    const std::string bridge = nic.child("source").attribute("bridge").value();
    if (std::string_view(nic.attribute("type").value()) == "user") {
      const std::string mac = nic.child("mac").attribute("address").value();
      warn(".domain", notice::config_user_network(mac));
    } else if (!network.empty()) {
      const std::optional<bool> known = uses_nat ? uses_nat(network) : std::nullopt;
      if (known.value_or(network == "default")) {
        warn(".domain", notice::config_nat_network(network));
      }
    } else if (is_libvirt_bridge(bridge)) {
      warn(".domain", notice::config_nat_network(bridge));
    }
  }
  return warnings;
}

}  // namespace clusterd::config
