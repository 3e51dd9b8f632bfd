#include "clusterd/config/volume_orders.h"

#include <fmt/core.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>

#include "clusterd/domain/generated_domain.h"
#include "clusterd/model/config/storage_queries.h"

namespace clusterd::config {
namespace {

// Cloud images have no guest agent. The user's data takes precedence over this.
constexpr const char* kAgentVendorData = R"(#cloud-config
packages: [qemu-guest-agent]
runcmd:
  - [systemctl, start, --no-block, qemu-guest-agent]
)";

// cloud-init reads YAML 1.1, in which an unquoted MAC address or host name can be a number.
template <class Value>
std::string quoted_yaml(const Value& value) {
  YAML::Emitter out;
  out.SetStringFormat(YAML::DoubleQuoted);
  out.SetSeqFormat(YAML::Flow);
  out << value;
  return out.c_str();
}

// The format is "Networking config Version 2" of cloud-init's reference.
std::string network_config_of(const VmHardware& hardware) {
  std::string text = "version: 2\nethernets:\n";
  for (const auto& [name, network] : hardware.networks) {
    text += fmt::format("  {0}:\n    match: {{macaddress: {1}}}\n    set-name: {0}\n", name,
                        quoted_yaml(domain::mac_address(hardware, name)));
    if (network.address.empty()) {
      text += "    dhcp4: true\n";
      continue;
    }
    text += "    addresses: " + quoted_yaml(network.address) + "\n";
    if (!network.dns.empty()) {
      text += "    nameservers: {addresses: " + quoted_yaml(network.dns) + "}\n";
    }
    if (!network.gateway.empty()) text += "    routes:\n";
    for (const std::string& gateway : network.gateway) {
      text += fmt::format("      - {{to: \"{}\", via: {}}}\n",
                          gateway.find(':') == gateway.npos ? "0.0.0.0/0" : "::/0",
                          quoted_yaml(gateway));
    }
  }
  return text;
}

}  // namespace

bool has_addresses(const VmHardware& hardware) {
  return std::ranges::any_of(hardware.networks,
                             [](const auto& network) { return !network.second.address.empty(); });
}

bool is_public_ssh_key(const std::string& line) {
  return !line.starts_with('#') && line.find(" AAAA") != line.npos && line.find('\n') == line.npos;
}

std::map<std::string, std::string> seed_files(const std::string& vm, const VmHardware& hardware) {
  const CloudInit& seed = *hardware.cloud_init;
  std::string meta = fmt::format("instance-id: {}\nlocal-hostname: {}\n",
                                 quoted_yaml(hardware.uuid), quoted_yaml(vm));
  if (!seed.ssh_keys.empty()) meta += "public-keys: " + quoted_yaml(seed.ssh_keys) + "\n";
  std::map<std::string, std::string> files{
      {"meta-data", meta},
      {"user-data", seed.user_data.empty() ? "#cloud-config\n{}\n" : seed.user_data},
      {"vendor-data", kAgentVendorData}};
  if (has_addresses(hardware)) files["network-config"] = network_config_of(hardware);
  if (!seed.network_config.empty()) files["network-config"] = seed.network_config;
  return files;
}

std::vector<VolumeOrder> volume_orders(const std::string& name, const VmDeclaration& vm) {
  std::vector<VolumeOrder> orders;
  for (const DeclaredVolume& volume : declared_volumes(vm)) {
    VolumeOrder& order = orders.emplace_back(VolumeOrder{.volume = volume.name,
                                                         .vm = name,
                                                         .source = volume.source,
                                                         .size = volume.size.value_or(0)});
    if (volume.target == kSeedTarget) {
      order.content.seed = seed_files(name, vm.hardware);
    } else {
      order.content.image = vm.hardware.disks.at(volume.target).image;
    }
  }
  return orders;
}

}  // namespace clusterd::config
