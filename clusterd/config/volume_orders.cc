#include "clusterd/config/volume_orders.h"

#include <fmt/core.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>

#include "clusterd/base/text.h"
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

// cloud-init renews the host name and the SSH keys of a new instance, but not its machine id. In a
// VM, systemd derives a new one from the UUID.
constexpr const char* kCloneVendorData = R"(#!/bin/sh
if command -v systemd-machine-id-setup >/dev/null; then
  [ -L /var/lib/dbus/machine-id ] || rm -f /var/lib/dbus/machine-id
  rm -f /etc/machine-id
  systemd-machine-id-setup
fi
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

bool is_clone(const VmHardware& hardware) {
  return std::ranges::any_of(hardware.disks,
                             [](const auto& disk) { return !disk.second.from.empty(); });
}

// The format is "Networking config Version 2" of cloud-init's reference.
std::string network_config_of(const VmHardware& hardware) {
  std::string text = "version: 2\nethernets:\n";
  for (const auto& [name, network] : hardware.networks) {
    text += fmt::format("  {0}:\n    match: {{macaddress: {1}}}\n    set-name: {0}\n", name,
                        quoted_yaml(domain::mac_address(hardware, name)));
    if (network.address.empty()) {
      text += "    dhcp4: true\n";
      // By default, the client would identify itself by the machine id of the original.
      if (is_clone(hardware)) text += "    dhcp-identifier: mac\n";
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
      {"vendor-data", is_clone(hardware) ? kCloneVendorData : kAgentVendorData}};
  if (has_addresses(hardware) || (is_clone(hardware) && !hardware.networks.empty())) {
    files["network-config"] = network_config_of(hardware);
  }
  if (!seed.network_config.empty()) files["network-config"] = seed.network_config;
  return files;
}

std::optional<ClonedDisk> cloned_disk(const std::string& target, const DeclaredDisk& disk) {
  const std::size_t at = disk.from.find('@');
  if (at == disk.from.npos) return std::nullopt;
  const ClonedDisk found{disk.from.substr(0, at), disk.from.substr(at + 1), target};
  return is_name(found.vm) && is_name(found.snapshot) ? std::optional(found) : std::nullopt;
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
      const DeclaredDisk& disk = vm.hardware.disks.at(volume.target);
      order.content.image = disk.image;
      order.content.clone = cloned_disk(volume.target, disk);
    }
  }
  return orders;
}

}  // namespace clusterd::config
