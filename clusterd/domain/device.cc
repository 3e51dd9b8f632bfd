#include "clusterd/domain/device.h"

#include <fmt/core.h>

#include <filesystem>
#include <map>

#include "clusterd/base/digest.h"
#include "clusterd/base/text.h"
#include "clusterd/domain/source.h"
#include "clusterd/domain/values.h"
#include "clusterd/model/config/exclusive_needs.h"
#include "clusterd/model/limits.h"

namespace clusterd::domain {
namespace {

using Element = pugi::xml_node;

// Each function below fills `facts` and returns the identifier in the device's key. If that is
// empty, the first need identifies the device.
using DeviceReader = std::string (*)(const Element& element, DeviceFacts& facts);

void require(DeviceFacts& facts, NeedKind kind, const std::string& name) {
  if (!name.empty()) facts.needs.insert({kind, name});
}

void require_exclusively(DeviceFacts& facts, NeedKind kind, const std::string& name) {
  if (!name.empty()) facts.needs.insert({kind, name, {{need_detail::kExclusive, "yes"}}});
}

std::uint64_t address_part(const Element& address, const char* name) {
  return parse_whole(attribute_of(address, name), true).value_or(0);
}

std::string pci_address(const Element& address) {
  return fmt::format("{:04x}:{:02x}:{:02x}.{:x}", address_part(address, "domain"),
                     address_part(address, "bus"), address_part(address, "slot"),
                     address_part(address, "function"));
}

// The live XML has the address in addition to the vendor and the product, so it is not part of the
// name. It distinguishes two devices of one model.
Need usb_need(const Element& source) {
  const auto address = source.child("address");
  const std::string place =
      fmt::format("{:03}/{:03}", address_part(address, "bus"), address_part(address, "device"));
  if (!source.child("vendor")) return {NeedKind::usb_device, place};
  Need need{NeedKind::usb_device,
            fmt::format("{:04x}:{:04x}", address_part(source.child("vendor"), "id"),
                        address_part(source.child("product"), "id"))};
  if (address) need.details[need_detail::kUsbAddress] = place;
  return need;
}

void drop_optional_needs(const Element& source, DeviceFacts& facts) {
  if (attribute_of(source, "startupPolicy") == "optional") facts.needs.clear();
}

std::string read_disk(const Element& disk, DeviceFacts& facts) {
  const auto source = disk.child("source");
  std::string type = attribute_of(disk, "type");
  if (type.empty() && source.attribute("dev")) type = "block";
  facts.shareable = disk.child("shareable");
  // The guest's writes to a <transient/> disk go to a temporary overlay, so its file may differ
  // between the nodes.
  facts.transient = disk.child("transient");
  const bool writable =
      !disk.child("readonly") && !facts.transient && attribute_of(disk, "device") != "cdrom";
  add_source(disk, type, writable, facts);
  if (type == "dir") require(facts, NeedKind::directory, attribute_of(source, "dir"));
  if (type == "vhostuser") require(facts, NeedKind::readable_path, attribute_of(source, "path"));
  if (type == "nvme") require(facts, NeedKind::pci_device, pci_address(source.child("address")));
  for (auto layer = disk.child("backingStore"); layer; layer = layer.child("backingStore")) {
    add_source(layer, attribute_of(layer, "type"), false, facts);
  }
  drop_optional_needs(source, facts);
  return attribute_of(disk.child("target"), "dev");
}

std::string read_interface(const Element& interface, DeviceFacts& facts) {
  const auto source = interface.child("source");
  const std::string type = attribute_of(interface, "type");
  if (source.attribute("network")) {
    // The live XML has the type and the device that the network has selected on this host.
    require(facts, NeedKind::network, attribute_of(source, "network"));
  } else if (type == "bridge") {
    Need bridge{NeedKind::bridge, attribute_of(source, "bridge")};
    if (attribute_of(interface.child("virtualport"), "type") == "openvswitch") {
      bridge.details[need_detail::kSwitch] = "openvswitch";
    } else if (interface.child("vlan")) {
      bridge.details[need_detail::kVlan] = "yes";
    }
    if (!bridge.name.empty()) facts.needs.insert(std::move(bridge));
  } else if (type == "direct" && attribute_of(source, "mode") == "passthrough") {
    require_exclusively(facts, NeedKind::host_interface, attribute_of(source, "dev"));
  } else if (type == "direct") {
    require(facts, NeedKind::host_interface, attribute_of(source, "dev"));
  } else if (type == "hostdev" && attribute_of(source.child("address"), "type") == "pci") {
    require(facts, NeedKind::pci_device, pci_address(source.child("address")));
  } else if (type == "vdpa") {
    require_exclusively(facts, NeedKind::readable_path, attribute_of(source, "dev"));
  } else if (type == "vhostuser" && attribute_of(source, "mode") == "client") {
    require(facts, NeedKind::readable_path, attribute_of(source, "path"));
  }
  require(facts, NeedKind::nwfilter, attribute_of(interface.child("filterref"), "filter"));
  return lower_ascii(trimmed(attribute_of(interface.child("mac"), "address")));
}

std::string read_hostdev(const Element& hostdev, DeviceFacts& facts) {
  const auto source = hostdev.child("source");
  const auto address = source.child("address");
  const std::string type = attribute_of(hostdev, "type");
  if (type == "scsi") facts.shareable = hostdev.child("shareable");
  if (type == "scsi" && source.attribute("protocol")) {
    add_source(hostdev, "network", !hostdev.child("readonly"), facts);
    return facts.reads.empty() ? facts.writes : facts.reads.front();
  }
  if (type == "pci") require(facts, NeedKind::pci_device, pci_address(address));
  if (type == "usb") facts.needs.insert(usb_need(source));
  if (type == "mdev") {
    require(facts, NeedKind::mediated_device, lower_ascii(attribute_of(address, "uuid")));
  }
  if (type == "scsi") {
    require(facts, NeedKind::scsi_device,
            fmt::format("{}:{}:{}:{}", attribute_of(source.child("adapter"), "name"),
                        address_part(address, "bus"), address_part(address, "target"),
                        address_part(address, "unit")));
  }
  std::string id = facts.needs.empty() ? attribute_of(source, "wwpn") : facts.needs.begin()->name;
  drop_optional_needs(source, facts);
  return id;
}

std::string read_filesystem(const Element& filesystem, DeviceFacts& facts) {
  const auto source = filesystem.child("source");
  require(facts, NeedKind::directory, attribute_of(source, "dir"));
  require(facts, NeedKind::readable_path, attribute_of(source, "socket"));
  require(facts, NeedKind::program, attribute_of(filesystem.child("binary"), "path"));
  return attribute_of(filesystem.child("target"), "dir");
}

std::string read_tpm(const Element& tpm, DeviceFacts& facts) {
  const auto backend = tpm.child("backend");
  if (attribute_of(backend, "type") == "emulator") require(facts, NeedKind::program, "swtpm");
  const std::string secret = attribute_of(backend.child("encryption"), "secret");
  require(facts, NeedKind::secret, lower_ascii(secret));
  // Only the kernel's resource manager can be opened more than once.
  const std::string path = attribute_of(backend.child("device"), "path");
  if (path.starts_with("/dev/tpmrm")) {
    require(facts, NeedKind::readable_path, path);
  } else {
    require_exclusively(facts, NeedKind::readable_path, path);
  }
  return attribute_of(backend, "type");
}

void require_port(DeviceFacts& facts, const std::string& port, const std::string& address) {
  const std::uint64_t number = parse_whole(port).value_or(0);
  if (number == 0) return;
  Need need{NeedKind::tcp_port, std::to_string(number)};
  if (!address.empty()) need.details[need_detail::kAddress] = address;
  facts.needs.insert(std::move(need));
}

std::string read_graphics(const Element& graphics, DeviceFacts& facts) {
  if (attribute_of(graphics, "autoport") == "yes") return {};
  std::string address = attribute_of(graphics.child("listen"), "address");
  if (address.empty()) address = attribute_of(graphics, "listen");
  for (const char* port : {"port", "tlsPort", "websocket"}) {
    require_port(facts, attribute_of(graphics, port), address);
  }
  return {};
}

// UNIX sockets are not needs, because libvirt generates their paths and creates the directories.
std::string read_character_device(const Element& device, DeviceFacts& facts) {
  const auto source = device.child("source");
  const std::string type = attribute_of(device, "type");
  const auto require_parent = [&](const std::string& file) {
    require(facts, NeedKind::directory, std::filesystem::path(file).parent_path().string());
  };
  if (type == "dev") require(facts, NeedKind::readable_path, attribute_of(source, "path"));
  if (type == "file") require_parent(attribute_of(source, "path"));
  if (type == "tcp" && attribute_of(source, "mode") == "bind") {
    require_port(facts, attribute_of(source, "service"), attribute_of(source, "host"));
  }
  require_parent(attribute_of(device.child("log"), "file"));
  return {};
}

std::string read_input(const Element& input, DeviceFacts& facts) {
  for (const char* path : {"evdev", "dev"}) {
    require(facts, NeedKind::readable_path, attribute_of(input.child("source"), path));
  }
  return {};
}

std::string read_rng(const Element& rng, DeviceFacts& facts) {
  const std::string path = text_of(rng.child("backend"));
  if (path != "/dev/random" && path != "/dev/urandom") {
    require(facts, NeedKind::readable_path, path);
  }
  return {};
}

std::string read_emulator(const Element& emulator, DeviceFacts& facts) {
  require(facts, NeedKind::program, text_of(emulator));
  return {};
}

std::optional<Device> read_nvram(const Element& nvram) {
  Device device{std::string(kNvramKey), {}};
  const std::string type = attribute_of(nvram, "type");
  add_source(nvram, type, true, device.facts);
  if (type.empty() || type == "file") device.facts.needs.clear();
  if (!text_of(nvram).empty()) device.facts.writes = path_identity(text_of(nvram));
  if (device.facts.writes.empty()) return std::nullopt;
  return device;
}

}  // namespace

std::optional<Device> read_device(const pugi::xml_node& element) {
  static const std::map<std::string_view, DeviceReader> kReaders{
      {"channel", read_character_device},
      {"console", read_character_device},
      {"disk", read_disk},
      {"emulator", read_emulator},
      {"filesystem", read_filesystem},
      {"graphics", read_graphics},
      {"hostdev", read_hostdev},
      {"input", read_input},
      {"interface", read_interface},
      {"parallel", read_character_device},
      {"rng", read_rng},
      {"serial", read_character_device},
      {"tpm", read_tpm}};
  std::string_view name = element.name();
  if (name == kNvramKey) return read_nvram(element);
  const auto reader = kReaders.find(name);
  if (reader == kReaders.end()) return std::nullopt;
  Device device;
  std::string id = reader->second(element, device.facts);
  if (id.empty() && !device.facts.needs.empty()) id = device.facts.needs.begin()->name;
  if (id.empty()) return std::nullopt;
  // libvirt repeats the first serial port as a <console>.
  if (name == "console") name = "serial";
  device.key = fmt::format("{}/{}", name, id);
  if (device.key.size() > limits::kName) {
    device.key = fmt::format("{}/{:016x}", name, digest_of(id).value);
  }
  return device;
}

}  // namespace clusterd::domain
