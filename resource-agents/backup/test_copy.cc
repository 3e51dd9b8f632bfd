#include "resource-agents/backup/test_copy.h"

#include <algorithm>
#include <initializer_list>
#include <pugixml.hpp>
#include <sstream>
#include <string_view>

#include "clusterd/domain/restored_domain.h"
#include "resource-agents/backup/overlay.h"

namespace clusterd::backup {
namespace {

using XmlNames = std::initializer_list<const char*>;

bool has_value(const pugi::xml_node& element, const char* attribute, std::string_view value) {
  return element.attribute(attribute).value() == value;
}

bool is_one_of(std::string_view name, XmlNames names) {
  return std::find(names.begin(), names.end(), name) != names.end();
}

// Appends `from` to `parent` with only these attributes, and these children in full.
pugi::xml_node append_allowed(pugi::xml_node parent, const pugi::xml_node& from,
                              XmlNames attributes, XmlNames children) {
  pugi::xml_node copy = parent.append_child(from.name());
  for (const auto& attribute : from.attributes()) {
    if (is_one_of(attribute.name(), attributes)) copy.append_copy(attribute);
  }
  for (const auto& child : from.children()) {
    if (child.type() == pugi::node_pcdata || is_one_of(child.name(), children)) {
      copy.append_copy(child);
    }
  }
  return copy;
}

// Every element that names a file of the host comes from `declared`.
Status append_os(pugi::xml_node domain, const pugi::xml_node& from, const pugi::xml_node& declared,
                 const std::string& nvram) {
  const auto loader = declared.child("loader");
  const bool flash = has_value(loader, "type", "pflash");
  if (Status shareable = clusterd::domain::check_shared_loader(declared.parent()); !shareable) {
    return shareable;
  }
  auto os = append_allowed(domain, declared, {"firmware"},
                           {"firmware", "loader", "kernel", "initrd", "cmdline", "dtb", "acpi"});
  for (const auto& child : from.children()) {
    if (is_one_of(child.name(), {"type", "boot", "bootmenu", "bios", "smbios"})) {
      os.append_copy(child);
    }
  }
  if ((flash || has_value(declared, "firmware", "efi")) && !has_value(loader, "stateless", "yes")) {
    auto variables = os.append_child("nvram");
    variables.append_copy(declared.child("nvram").attribute("template"));
    variables.text() = nvram.c_str();
  }
  return ok_status();
}

// libvirt rejects a system UUID that differs from that of the domain.
void append_smbios(pugi::xml_node domain, const pugi::xml_node& from) {
  auto system = domain.append_copy(from).child("system");
  system.remove_child(system.find_child_by_attribute("entry", "name", "uuid"));
}

// Returns false for a disk that the point does not contain. A drive for media stays, but is empty.
bool append_disk(pugi::xml_node devices, const pugi::xml_node& from, const TestCopyPlan& plan) {
  const auto stored = plan.disks.find(from.child("target").attribute("dev").value());
  const bool drive = is_one_of(from.attribute("device").value(), {"cdrom", "floppy"});
  if (stored == plan.disks.end() && !drive) return false;
  auto disk = append_allowed(devices, from, {"model"},
                             {"target", "address", "boot", "readonly", "serial", "wwn", "vendor",
                              "product", "blockio", "geometry"});
  disk.append_attribute("type") = "file";
  disk.append_attribute("device") = drive ? from.attribute("device").value() : "disk";
  if (stored != plan.disks.end()) {
    attach_overlay(disk, stored->second.overlay, stored->second.socket);
  }
  return true;
}

void append_interface(pugi::xml_node devices, const pugi::xml_node& from, const std::string& tap) {
  auto interface = append_allowed(devices, from, {}, {"mac", "model", "address", "acpi", "link"});
  interface.append_attribute("type") = "ethernet";
  interface.append_child("target").append_attribute("dev") = tap.c_str();
  // A passed-through adapter has no model, and libvirt's default is one that few guests support.
  if (!from.child("model") && has_value(from, "type", "hostdev")) {
    interface.append_child("model").append_attribute("type") = "virtio";
  }
}

// Appends the harmless form of a device that needs nothing from the plan. Returns false if it has
// none.
bool append_emulated(pugi::xml_node devices, const pugi::xml_node& from) {
  const std::string_view kind = from.name();
  if (is_one_of(kind, {"controller", "memballoon", "iommu", "panic", "hub"})) {
    append_allowed(devices, from, {"type", "index", "model", "ports"},
                   {"model", "target", "master", "address"});
  } else if (kind == "serial" || kind == "console") {
    append_allowed(devices, from, {}, {"target", "address"}).append_attribute("type") = "null";
  } else if (kind == "video") {
    append_allowed(append_allowed(devices, from, {}, {"address"}), from.child("model"),
                   {"type", "ram", "vram", "vgamem", "heads", "primary"}, {});
  } else if (kind == "input" &&
             is_one_of(from.attribute("type").value(), {"mouse", "tablet", "keyboard"})) {
    append_allowed(devices, from, {"type", "bus"}, {"address"});
  } else if (kind == "rng") {
    auto rng = append_allowed(devices, from, {"model"}, {"address"});
    rng.append_child("backend").append_attribute("model") = "builtin";
  } else if (kind == "watchdog") {
    append_allowed(devices, from, {"model"}, {"address"});  // its default action is a reset
  } else if (kind == "memory" &&
             is_one_of(from.attribute("model").value(), {"dimm", "virtio-mem"})) {
    append_allowed(devices, from, {"model"}, {"target", "address"});
  } else if (kind == "tpm" && has_value(from.child("backend"), "type", "emulator")) {
    // libvirt keeps the state under the copy's UUID, and deletes it when the copy stops.
    append_allowed(append_allowed(devices, from, {"model"}, {"address"}), from.child("backend"),
                   {"type", "version"}, {"encryption", "active_pcr_banks"});
  } else {
    return false;
  }
  return true;
}

void append_device(pugi::xml_node devices, const pugi::xml_node& from, const TestCopyPlan& plan,
                   TestCopy& copy) {
  const std::string kind = from.name();
  const auto target = from.child("target");
  if (kind == "disk") {
    if (append_disk(devices, from, plan)) return;
    copy.omitted.push_back(kind + " " + target.attribute("dev").value());
  } else if (kind == "interface") {
    copy.taps.push_back(plan.tap_prefix + std::to_string(copy.taps.size()));
    append_interface(devices, from, copy.taps.back());
  } else if (kind == "channel" && has_value(target, "name", "org.qemu.guest_agent.0")) {
    append_allowed(devices, from, {}, {"target", "address"}).append_attribute("type") = "unix";
    copy.has_agent = true;
  } else if (from.type() == pugi::node_element && kind != "emulator" &&
             !append_emulated(devices, from)) {
    copy.omitted.push_back(kind);
  }
}

}  // namespace

Result<TestCopy> make_test_copy(const std::string& xml, const TestCopyPlan& plan) {
  pugi::xml_document original;
  if (!original.load_buffer(xml.data(), xml.size()) || !original.child("domain")) {
    return Error{"the restore point has no valid domain XML"};
  }
  pugi::xml_document declaration;
  if (!declaration.load_string(plan.declared_xml.c_str())) {
    return Error{"the VM has no valid declared domain XML"};
  }
  const auto declared = declaration.child("domain");
  const auto from = original.child("domain");
  pugi::xml_document document;
  auto domain = append_allowed(
      document, from, {"type"},
      {"memory", "currentMemory", "maxMemory", "vcpus", "cpu", "features", "clock", "pm"});
  if (!plan.virt_type.empty()) domain.attribute("type") = plan.virt_type.c_str();
  domain.append_child("name").text() = plan.name.c_str();
  domain.append_child("uuid").text() = plan.uuid.str().c_str();
  if (from.child("genid")) domain.append_child("genid");  // libvirt generates a new one
  if (from.child("vcpu")) append_allowed(domain, from.child("vcpu"), {"current"}, {});
  if (const auto smbios = from.find_child_by_attribute("sysinfo", "type", "smbios")) {
    append_smbios(domain, smbios);
  }
  const Status os = append_os(domain, from.child("os"), declared.child("os"), plan.nvram);
  if (!os) return os.error();
  TestCopy copy;
  auto devices = domain.append_child("devices");
  devices.append_copy(declared.child("devices").child("emulator"));
  for (const auto& device : from.child("devices").children()) {
    append_device(devices, device, plan, copy);
  }
  std::ostringstream text;
  document.save(text, "", pugi::format_raw);
  copy.xml = text.str();
  return copy;
}

}  // namespace clusterd::backup
