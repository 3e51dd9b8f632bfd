#include "clusterd/domain/generated_domain.h"

#include <fmt/core.h>

#include <algorithm>
#include <initializer_list>
#include <pugixml.hpp>
#include <sstream>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/config/storage_queries.h"

namespace clusterd::domain {
namespace {

// The limits for hot-plugging do not follow the size, because a change of them needs a restart.
// 256 GiB fit into the 39 address bits of small processors.
constexpr std::uint64_t kDefaultMemoryLimit = 256ULL << 30;
constexpr std::uint32_t kDefaultVcpuLimits[] = {16, 64};
constexpr unsigned kMemorySlots = 16;

// The slots of the root bus. Slots 2 to 4 have the ports of the interfaces and then of the disks.
enum RootSlot : unsigned { kVideo = 1, kPorts, kScsi = 5, kAgent, kBalloon, kRandom, kUsb };

using Attributes = std::initializer_list<std::pair<const char*, std::string>>;

pugi::xml_node add_element(pugi::xml_node parent, const char* name, Attributes attributes = {},
                           const std::string& text = "") {
  pugi::xml_node element = parent.append_child(name);
  for (const auto& [key, value] : attributes) element.append_attribute(key) = value.c_str();
  if (!text.empty()) element.text() = text.c_str();
  return element;
}

pugi::xml_node add_pci_address(pugi::xml_node device, std::size_t bus, std::size_t slot,
                               std::size_t function = 0) {
  return add_element(device, "address",
                     {{"type", "pci"},
                      {"domain", "0x0000"},
                      {"bus", fmt::format("{:#04x}", bus)},
                      {"slot", fmt::format("{:#04x}", slot)},
                      {"function", fmt::format("{:#x}", function)}});
}

void add_drive_address(pugi::xml_node disk, std::size_t unit) {
  add_element(disk, "address",
              {{"type", "drive"},
               {"controller", "0"},
               {"bus", "0"},
               {"target", "0"},
               {"unit", std::to_string(unit)}});
}

// `monitor` is HOST or HOST:PORT. An IPv6 address needs brackets only before a port.
void add_monitor(pugi::xml_node source, std::string monitor) {
  std::string port;
  const std::size_t colon = monitor.rfind(':');
  if (colon != monitor.npos && (monitor.find(':') == colon || monitor[colon - 1] == ']')) {
    port = monitor.substr(colon + 1);
    monitor.resize(colon);
  }
  if (monitor.starts_with('[') && monitor.ends_with(']')) {
    monitor = monitor.substr(1, monitor.size() - 2);
  }
  pugi::xml_node host = add_element(source, "host", {{"name", monitor}});
  if (!port.empty()) host.append_attribute("port") = port.c_str();
}

void add_rbd_source(pugi::xml_node disk, const RbdPool& rbd, const std::string& volume) {
  pugi::xml_node source =
      add_element(disk, "source", {{"protocol", "rbd"}, {"name", rbd.pool + "/" + volume}});
  for (const std::string& monitor : rbd.monitors) add_monitor(source, monitor);
  if (rbd.user.empty()) return;
  add_element(add_element(source, "auth", {{"username", rbd.user}}), "secret",
              {{"type", "ceph"}, {"uuid", rbd.secret}});
}

pugi::xml_node add_volume(pugi::xml_node devices, const StoragePool& pool,
                          const std::string& volume, const std::string& mirror_device,
                          const std::string& target) {
  const char* type = pool.rbd ? "network" : pool.directory.empty() ? "block" : "file";
  pugi::xml_node disk = add_element(devices, "disk", {{"type", type}, {"device", "disk"}});
  // After an I/O error, the guest pauses until its storage is back, and keeps its file systems.
  // Discarded blocks may read differently on the two copies of a mirror.
  add_element(disk, "driver",
              {{"name", "qemu"},
               {"type", volume_format(pool, volume)},
               {"cache", "none"},
               {"error_policy", "stop"},
               {"discard", pool.mirrors ? "ignore" : "unmap"}});
  if (pool.rbd) {
    add_rbd_source(disk, *pool.rbd, volume);
  } else if (pool.directory.empty()) {
    add_element(disk, "source", {{"dev", pool.mirrors ? mirror_device : pool.luns.at(volume)}});
  } else {
    const std::string separator = pool.directory.ends_with('/') ? "" : "/";
    add_element(disk, "source", {{"file", pool.directory + separator + volume}});
  }
  add_element(disk, "target",
              {{"dev", target}, {"bus", target == kSeedTarget ? "scsi" : "virtio"}});
  return disk;
}

std::string printed_domain(const pugi::xml_node& root) {
  std::ostringstream xml;
  root.print(xml, "  ");
  return xml.str();
}

class DomainGenerator {
 public:
  DomainGenerator(const VmHardware& hardware, const Configuration& config)
      : hardware_(hardware), config_(config) {}

  std::string generate(const std::string& name, Resources size, const std::string& virt_type) {
    root_ = add_element(document_, "domain", {{"type", virt_type}});
    add_element(root_, "name", {}, name);
    add_element(root_, "uuid", {}, hardware_.uuid);
    add_processors_and_memory(size);
    add_firmware();
    add_features_and_clock();
    devices_ = add_element(root_, "devices");
    add_disks();
    add_networks();
    add_controllers();
    add_fixed_devices();
    return printed_domain(root_);
  }

 private:
  void add_processors_and_memory(Resources size) {
    const auto* step = std::ranges::lower_bound(kDefaultVcpuLimits, size.vcpus);
    const std::uint32_t vcpus =
        hardware_.max_vcpus.value_or(step == std::end(kDefaultVcpuLimits) ? size.vcpus : *step);
    const std::uint64_t limit = hardware_.max_memory.value_or(kDefaultMemoryLimit);
    const std::string memory = std::to_string(size.memory >> 20);
    const bool can_grow = limit >= size.memory;
    if (can_grow) {
      add_element(root_, "maxMemory", {{"slots", std::to_string(kMemorySlots)}, {"unit", "MiB"}},
                  std::to_string(limit >> 20));
    } else {
      add_element(root_, "memory", {{"unit", "MiB"}}, memory);
    }
    add_element(root_, "vcpu", {{"current", std::to_string(size.vcpus)}}, std::to_string(vcpus));
    const bool follows_host = hardware_.cpu == "host-model" || hardware_.cpu == "host-passthrough";
    pugi::xml_node cpu =
        add_element(root_, "cpu", {{"mode", follows_host ? hardware_.cpu : "custom"}});
    if (!follows_host) add_element(cpu, "model", {{"fallback", "forbid"}}, hardware_.cpu);
    // Desktop editions of Windows use at most two sockets.
    add_element(cpu, "topology",
                {{"sockets", "1"}, {"cores", std::to_string(vcpus)}, {"threads", "1"}});
    if (!can_grow) return;
    add_element(add_element(cpu, "numa"), "cell",
                {{"id", "0"},
                 {"cpus", fmt::format("0-{}", vcpus - 1)},
                 {"memory", memory},
                 {"unit", "MiB"}});
  }

  void add_firmware() {
    pugi::xml_node os = add_element(root_, "os");
    add_element(os, "type", {{"arch", "x86_64"}, {"machine", hardware_.machine}}, "hvm");
    if (hardware_.firmware.value_or(GuestFirmware::bios) == GuestFirmware::bios) return;
    os.append_attribute("firmware") = "efi";
    const std::string secure = has_secure_boot() ? "yes" : "no";
    pugi::xml_node features = add_element(os, "firmware");
    for (const char* feature : {"enrolled-keys", "secure-boot"}) {
      add_element(features, "feature", {{"enabled", secure}, {"name", feature}});
    }
  }

  void add_features_and_clock() {
    pugi::xml_node features = add_element(root_, "features");
    add_element(features, "acpi");
    add_element(features, "apic");
    if (has_secure_boot()) add_element(features, "smm", {{"state", "on"}});
    const bool windows = hardware_.os == GuestSystem::windows;
    pugi::xml_node clock = add_element(root_, "clock", {{"offset", windows ? "localtime" : "utc"}});
    add_element(clock, "timer", {{"name", "rtc"}, {"tickpolicy", "catchup"}});
    add_element(clock, "timer", {{"name", "pit"}, {"tickpolicy", "delay"}});
    add_element(clock, "timer", {{"name", "hpet"}, {"present", "no"}});
    // A suspended guest would neither respond nor migrate.
    pugi::xml_node power = add_element(root_, "pm");
    add_element(power, "suspend-to-mem", {{"enabled", "no"}});
    add_element(power, "suspend-to-disk", {{"enabled", "no"}});
    if (!windows) return;
    add_element(clock, "timer", {{"name", "hypervclock"}, {"present", "yes"}});
    pugi::xml_node hyperv = add_element(features, "hyperv");
    add_element(hyperv, "relaxed", {{"state", "on"}});
    add_element(hyperv, "vapic", {{"state", "on"}});
    add_element(hyperv, "spinlocks", {{"state", "on"}, {"retries", "8191"}});
  }

  pugi::xml_node add_disk(const std::string& storage, const std::string& volume,
                          const std::string& target) {
    const StoragePool& pool = config_.storage.at(storage);
    is_mirrored_ = is_mirrored_ || pool.mirrors;
    const std::string device = pool.mirrors ? mirror_device(config_.mirrors.at(volume)) : "";
    return add_volume(devices_, pool, volume, device, target);
  }

  void add_disks() {
    for (const auto& [target, declared] : hardware_.disks) {
      pugi::xml_node disk = add_disk(declared.storage, declared.volume, target);
      add_element(disk, "serial", {}, target);
      if (target == hardware_.disks.begin()->first) add_element(disk, "boot", {{"order", "1"}});
      add_pci_address(disk, 1 + kGeneratedNetworks + *disk_position(target), 0);
    }
    // On its own bus, the seed does not change the names of the other disks in the guest.
    if (const auto& seed = hardware_.cloud_init) {
      add_drive_address(add_disk(seed->storage, seed->volume, kSeedTarget), 0);
    }
    for (std::size_t unit = 0; unit < hardware_.isos.size(); ++unit) {
      pugi::xml_node drive = add_element(devices_, "disk", {{"type", "file"}, {"device", "cdrom"}});
      add_element(drive, "driver", {{"name", "qemu"}, {"type", "raw"}, {"cache", "none"}});
      pugi::xml_node source = add_element(drive, "source", {{"file", hardware_.isos[unit]}});
      // Hosts with mirrors may have no shared storage.
      if (is_mirrored_) source.append_attribute("startupPolicy") = "optional";
      const std::string target = std::string("sd") + static_cast<char>('b' + unit);
      add_element(drive, "target", {{"dev", target}, {"bus", "sata"}});
      add_element(drive, "readonly");
      if (unit == 0) add_element(drive, "boot", {{"order", "2"}});
      add_drive_address(drive, unit);
    }
  }

  void add_networks() {
    for (const auto& [name, network] : hardware_.networks) {
      pugi::xml_node interface = add_element(devices_, "interface", {{"type", "bridge"}});
      add_element(interface, "mac", {{"address", mac_address(hardware_, name)}});
      add_element(interface, "source", {{"bridge", network.bridge}});
      if (network.vlan) {
        add_element(add_element(interface, "vlan"), "tag", {{"id", std::to_string(*network.vlan)}});
      }
      if (network.openvswitch) add_element(interface, "virtualport", {{"type", "openvswitch"}});
      add_element(interface, "model", {{"type", "virtio"}});
      // The size of a boot ROM differs between hosts, which can break a migration.
      add_element(interface, "rom", {{"enabled", "no"}});
      add_pci_address(interface, 1 + *network_position(name), 0);
    }
  }

  void add_controller(const char* type, const char* model, RootSlot slot) {
    pugi::xml_node controller =
        add_element(devices_, "controller", {{"type", type}, {"index", "0"}});
    if (model != nullptr) controller.append_attribute("model") = model;
    add_pci_address(controller, 0, slot);
  }

  void add_controllers() {
    add_element(devices_, "controller", {{"type", "pci"}, {"index", "0"}, {"model", "pcie-root"}});
    for (std::size_t port = 0; port < kGeneratedNetworks + kGeneratedDisks; ++port) {
      pugi::xml_node controller = add_element(
          devices_, "controller",
          {{"type", "pci"}, {"index", std::to_string(port + 1)}, {"model", "pcie-root-port"}});
      pugi::xml_node address = add_pci_address(controller, 0, kPorts + port / 8, port % 8);
      if (port % 8 == 0) address.append_attribute("multifunction") = "on";
    }
    add_controller("scsi", "virtio-scsi", kScsi);
    add_controller("virtio-serial", nullptr, kAgent);
    add_controller("usb", "qemu-xhci", kUsb);
  }

  void add_fixed_devices() {
    add_element(devices_, "serial", {{"type", "pty"}});
    add_element(add_element(devices_, "channel", {{"type", "unix"}}), "target",
                {{"type", "virtio"}, {"name", "org.qemu.guest_agent.0"}});
    add_element(devices_, "input", {{"type", "tablet"}, {"bus", "usb"}});
    if (hardware_.tpm.value_or(false)) {
      add_element(add_element(devices_, "tpm", {{"model", "tpm-crb"}}), "backend",
                  {{"type", "emulator"}, {"version", "2.0"}});
    }
    // Every local user could connect to a TCP port.
    add_element(add_element(devices_, "graphics", {{"type", "vnc"}}), "listen",
                {{"type", "socket"}});
    pugi::xml_node video = add_element(devices_, "video");
    add_element(video, "model", {{"type", "vga"}, {"vram", "16384"}});
    add_pci_address(video, 0, kVideo);
    add_pci_address(add_element(devices_, "memballoon", {{"model", "virtio"}}), 0, kBalloon);
    pugi::xml_node random = add_element(devices_, "rng", {{"model", "virtio"}});
    add_element(random, "backend", {{"model", "random"}}, "/dev/urandom");
    add_pci_address(random, 0, kRandom);
    add_element(devices_, "panic", {{"model", "isa"}});
  }

  bool has_secure_boot() const { return hardware_.firmware == GuestFirmware::secure_boot; }

  const VmHardware& hardware_;
  const Configuration& config_;
  pugi::xml_document document_;
  pugi::xml_node root_;
  pugi::xml_node devices_;
  bool is_mirrored_ = false;
};

std::optional<std::size_t> position_after(const std::string& name, std::string_view prefix,
                                          char first, std::size_t count) {
  if (name.size() != prefix.size() + 1 || !name.starts_with(prefix)) return std::nullopt;
  const auto position = static_cast<std::size_t>(name.back() - first);
  return position < count ? std::optional(position) : std::nullopt;
}

}  // namespace

std::optional<std::size_t> disk_position(const std::string& target) {
  return position_after(target, "vd", 'a', kGeneratedDisks);
}

std::optional<std::size_t> network_position(const std::string& name) {
  return position_after(name, "eth", '0', kGeneratedNetworks);
}

// QEMU's usual prefix, 52:54:00, would leave 24 bits, of which two among 5,000 are likely to be
// equal. 52 alone marks a locally administered unicast address.
std::string mac_address(const VmHardware& hardware, const std::string& name) {
  const std::string& declared = hardware.networks.at(name).mac;
  if (!declared.empty()) return lower_ascii(declared);
  const std::uint64_t bits = digest_of(hardware.uuid + "/" + name).value;
  std::string address = "52";
  for (unsigned byte = 0; byte < 5; ++byte)
    address += fmt::format(":{:02x}", bits >> 8 * byte & 255);
  return address;
}

std::string generate_domain(const std::string& name, const VmHardware& hardware, Resources size,
                            const std::string& virt_type, const Configuration& config) {
  return DomainGenerator(hardware, config).generate(name, size, virt_type);
}

std::string domain_with_volume(const StoragePool& pool, const std::string& volume,
                               const std::string& mirror_device) {
  pugi::xml_document document;
  const pugi::xml_node root = add_element(document, "domain");
  add_volume(add_element(root, "devices"), pool, volume, mirror_device, "vda");
  return printed_domain(root);
}

}  // namespace clusterd::domain
