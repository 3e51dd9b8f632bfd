#include "clusterd/domain/foreign_domain.h"

#include <algorithm>
#include <initializer_list>
#include <sstream>
#include <string_view>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/domain/dropped_parts.h"
#include "clusterd/domain/values.h"
#include "clusterd/model/config/sites.h"

namespace clusterd::domain {
namespace {

using Words = std::initializer_list<std::string_view>;

bool is_listed_in(std::string_view word, Words words) {
  return std::find(words.begin(), words.end(), word) != words.end();
}

// Such a value can be neither a path nor the value of a further QEMU option.
bool is_inert(std::string_view value) {
  return value.size() <= limits::kName && std::ranges::all_of(value, [](char c) {
           return c >= ' ' && c <= '~' && c != '/' && c != '\\' && c != '=' && c != '$';
         });
}

bool is_time_zone(std::string name) {
  if (name.starts_with('/')) return false;
  std::erase_if(name, [](char c) { return c == '/' || c == '+'; });
  return is_name(name) && name.find('.') == name.npos;
}

bool is_packaged_firmware(const std::string& path) {
  Site packages;
  packages.allow_paths = {"/usr/share/AAVMF/", "/usr/share/OVMF/", "/usr/share/edk2/",
                          "/usr/share/ovmf/",  "/usr/share/qemu/", "/usr/share/seabios/"};
  return allows_path(packages, path);
}

// A guest could fill the host's file system with dumps of its memory.
bool dumps_memory(const pugi::xml_node& element) {
  const std::string_view name = element.name();
  return (name == "on_crash" && text_of(element).starts_with("coredump")) ||
         (name == "watchdog" && attribute_of(element, "action") == "dump");
}

// libvirt gives such a domain a label of its own, so this can only confine it further.
bool is_confining_label(const pugi::xml_node& label) {
  return attribute_of(label, "type") == "dynamic" && attribute_of(label, "relabel") != "no";
}

class DomainFilter {
 public:
  using Node = pugi::xml_node;

  explicit DomainFilter(HostBindings& host) : host_(host) {}

  FilteredDomain build(const Node& from) && {
    pugi::xml_document document;
    const Node root = open(document, from, {"type"});
    for (const Node& element : from.children()) {
      if (element.type() == pugi::node_element) add_setting(root, element);
    }
    host_.finish(root);
    FilteredDomain result{{}, dropped_parts(from, root, origins_)};
    std::ostringstream text;
    document.save(text, "  ", pugi::format_indent | pugi::format_no_declaration);
    result.xml = text.str();
    return result;
  }

 private:
  static void copy_attributes(Node to, const Node& from, Words names) {
    for (const std::string_view name : names) {
      const auto attribute = from.attribute(name.data());
      if (attribute && is_inert(attribute.value())) {
        add_attribute(to, name.data(), attribute.value());
      }
    }
  }

  // Appends an element with the name of `from`, and with those of its attributes.
  Node open(Node parent, const Node& from, Words attributes) {
    Node element = parent.append_child(from.name());
    add_attribute(element, kOriginAttribute, std::to_string(origins_.size()));
    origins_.push_back(from);
    copy_attributes(element, from, attributes);
    return element;
  }

  void add_text(Node parent, const Node& from, const std::string& text) {
    open(parent, from, {}).text().set(text.c_str());
  }

  // Copies a subtree that only describes virtual hardware. Whatever could refer to the host in a
  // later version of libvirt is left out as well.
  void copy(Node parent, const Node& from, int depth = 0) {
    constexpr int kMaxDepth = 5;
    const std::string_view name = from.name();
    // Such a text may be a date with slashes.
    const bool is_smbios_text =
        depth == 2 && std::string_view(parent.parent().name()) == "sysinfo" && name == "entry";
    if (depth > kMaxDepth || !is_name(name) || !(is_smbios_text || is_inert(text_of(from))) ||
        dumps_memory(from) ||
        is_listed_in(name, {"source", "backend", "rom", "script", "log", "acceleration"})) {
      return;
    }
    Node element = open(parent, from, {});
    for (const pugi::xml_attribute& attribute : from.attributes()) {
      const std::string_view key = attribute.name();
      const std::string value = attribute.value();
      const bool harmless = key == "timezone"    ? is_time_zone(value)
                            : key == "placement" ? value == "static"
                                                 : is_inert(value);
      // The parser accepts a repeated attribute, and the checks have read only the first one.
      if (is_name(key) && from.attribute(attribute.name()) == attribute && harmless &&
          !is_listed_in(key, {"xmlns", "cpuset", "file", "path", "dir", "socket"})) {
        add_attribute(element, attribute.name(), value);
      }
    }
    if (!text_of(from).empty() || is_listed_in(name, {"name", "uuid", "on_crash"})) {
      // libvirt would append the text of any children, which clusterd does not read.
      element.text().set(text_of(from).c_str());
      return;
    }
    for (const Node& child : from.children()) {
      if (child.type() == pugi::node_element) copy(element, child, depth + 1);
    }
  }

  void copy_children(Node to, const Node& from, Words names) {
    for (const Node& child : from.children()) {
      if (is_listed_in(child.name(), names) && !to.child(child.name())) copy(to, child);
    }
  }

  void add_setting(Node root, const Node& from) {
    const std::string_view name = from.name();
    // clusterd reads only the first element of a name, but libvirt merges them.
    if (name != "seclabel" && root.child(from.name())) return;
    if (name == "os") {
      add_os(open(root, from, {"firmware"}), from);
    } else if (name == "devices") {
      const Node devices = open(root, from, {});
      for (const Node& device : from.children()) {
        if (device.type() == pugi::node_element) add_device(devices, device);
      }
    } else if (is_listed_in(name, {"name", "uuid", "genid", "memory", "currentMemory", "maxMemory",
                                   "vcpu", "vcpus", "iothreads", "iothreadids", "cpu", "features",
                                   "clock", "pm", "on_poweroff", "on_reboot", "on_crash"}) ||
               (name == "sysinfo" && attribute_of(from, "type") == "smbios")) {
      copy(root, from);
    } else if (name == "title" || name == "description") {
      add_text(root, from, text_of(from));
    } else if (name == "resource" && text_of(from.child("partition")) == "/machine") {
      add_text(open(root, from, {}), from.child("partition"), "/machine");
    } else {
      add_restriction(root, from);
    }
  }

  // Weights and guarantees are not among these, because they can take resources from other VMs.
  void add_restriction(Node root, const Node& from) {
    const std::string_view name = from.name();
    if (name == "cputune") {
      copy_children(open(root, from, {}), from,
                    {"period", "quota", "global_period", "global_quota", "emulator_period",
                     "emulator_quota", "iothread_period", "iothread_quota"});
    } else if (name == "memtune") {
      copy_children(open(root, from, {}), from, {"hard_limit", "soft_limit", "swap_hard_limit"});
    } else if (name == "memoryBacking") {
      copy_children(open(root, from, {}), from, {"nosharepages"});
    } else if (name == "seclabel" && is_confining_label(from)) {
      open(root, from, {"type", "model", "relabel"});
    } else if (name == "launchSecurity" || name == "keywrap") {
      copy(root, from);
    }
  }

  void add_os(Node os, const Node& from) {
    for (const Node& child : from.children()) {
      const std::string name = child.name();
      if (name != "boot" && os.child(child.name())) continue;
      if (is_listed_in(name, {"type", "boot", "bootmenu", "bios", "firmware"}) ||
          (name == "smbios" && attribute_of(child, "mode") != "host")) {
        copy(os, child);
      } else if (name == "cmdline") {
        add_text(os, child, text_of(child));
      } else if (is_listed_in(name, {"kernel", "initrd", "dtb"})) {
        const std::string path = host_.resolve(HostResource::boot_file, name, text_of(child));
        if (!path.empty()) add_text(os, child, path);
      } else if (name == "loader") {
        add_loader(os, child);
      } else if (name == "nvram") {
        add_nvram(open(os, child, {}), child);
      }
    }
  }

  std::string firmware_image(const char* name, const std::string& path) {
    if (path.empty() || is_packaged_firmware(path)) return path;
    return host_.resolve(HostResource::firmware, name, path);
  }

  // Newer versions of libvirt state the default format. The header of another could name a file.
  static void keep_raw_formats(Node to, const Node& from) {
    for (const char* name : {"format", "templateFormat"}) {
      if (attribute_of(from, name) == "raw") to.append_attribute(name) = "raw";
    }
  }

  void add_loader(Node os, const Node& from) {
    const std::string path = firmware_image("loader", text_of(from));
    if (path.empty() && !text_of(from).empty()) return;
    Node loader = open(os, from, {"type", "secure", "stateless"});
    keep_raw_formats(loader, from);
    if (path.empty()) return;
    add_attribute(loader, "readonly", "yes");
    loader.text().set(path.c_str());
  }

  // Without a path, libvirt keeps the variables in a file that is named after the domain.
  void add_nvram(Node nvram, const Node& from) {
    const std::string image = firmware_image("nvram", attribute_of(from, "template"));
    if (!image.empty()) add_attribute(nvram, "template", image);
    keep_raw_formats(nvram, from);
    const auto device = read_device(from);
    if (!device) return;
    const std::string path = host_.resolve(HostResource::variables, "nvram", device->facts.writes);
    if (!path.empty()) nvram.text().set(path.c_str());
  }

  void add_device(Node devices, const Node& from) {
    const std::string_view name = from.name();
    const std::string type = attribute_of(from, "type");
    if (name == "disk") {
      add_disk(devices, from);
    } else if (name == "interface") {
      add_interface(devices, from);
    } else if (is_listed_in(name, {"serial", "console", "channel", "parallel"})) {
      add_character_device(devices, from);
    } else if (name == "graphics" && is_listed_in(type, {"vnc", "spice"})) {
      add_graphics(open(devices, from, {"type", "keymap", "sharePolicy"}), from);
    } else if (name == "rng") {
      add_rng(open(devices, from, {"model"}), from);
    } else if (name == "tpm" && attribute_of(from.child("backend"), "type") == "emulator") {
      add_tpm(open(devices, from, {"model"}), from);
    } else if (name == "audio" && type == "none") {
      open(devices, from, {"id", "type"});
    } else if (is_listed_in(name, {"controller", "video", "memballoon", "watchdog", "panic", "hub",
                                   "iommu"}) ||
               (name == "input" && is_listed_in(type, {"mouse", "tablet", "keyboard"})) ||
               (name == "memory" &&
                is_listed_in(attribute_of(from, "model"), {"dimm", "virtio-mem"}))) {
      copy(devices, from);
    }
  }

  void add_rng(Node rng, const Node& from) {
    copy_children(rng, from, {"rate", "address", "alias"});
    const bool builtin = attribute_of(from.child("backend"), "model") == "builtin";
    Node backend = rng.append_child("backend");
    add_attribute(backend, "model", builtin ? "builtin" : "random");
    if (!builtin) backend.text().set("/dev/urandom");
  }

  // Without a <source>, libvirt keeps the state in a directory that is named after the UUID.
  void add_tpm(Node tpm, const Node& from) {
    const Node original = from.child("backend");
    Node backend = open(tpm, original, {"type", "version", "persistent_state"});
    copy_children(backend, original, {"active_pcr_banks"});
    copy_children(tpm, from, {"address", "alias"});
    const Node encryption = original.child("encryption");
    if (!encryption) return;
    const std::string secret =
        host_.resolve(HostResource::tpm_secret, "tpm", attribute_of(encryption, "secret"));
    if (!secret.empty()) add_attribute(open(backend, encryption, {}), "secret", secret);
  }

  // Every local user can connect to a port. A console that was closed to them stays closed, and is
  // reached through libvirt.
  void add_graphics(Node graphics, const Node& from) {
    copy_children(graphics, from, {"clipboard", "filetransfer"});
    const Node listen = graphics.append_child("listen");
    // Without a path, libvirt creates the socket in the domain's private directory.
    if (attribute_of(from.child("listen"), "type") == "socket" && !from.attribute("passwd")) {
      return add_attribute(listen, "type", "socket");
    }
    if (from.attribute("passwd") || from.attribute("socket") ||
        attribute_of(from, "defaultMode") == "secure" ||
        is_listed_in(attribute_of(from.child("listen"), "type"), {"socket", "none"})) {
      return add_attribute(listen, "type", "none");
    }
    if (attribute_of(from, "port") == "-1") add_attribute(graphics, "port", "-1");
    add_attribute(graphics, "autoport", "yes");
    add_attribute(graphics, "listen", "127.0.0.1");
    add_attribute(listen, "type", "address");
    add_attribute(listen, "address", "127.0.0.1");
  }

  void add_disk(Node devices, const Node& from) {
    const auto device = read_device(from);
    const Node target = from.child("target");
    // The target identifies the disk for the bindings, so copy() must keep it as it is.
    if (!device || !is_name(attribute_of(target, "dev")) || !text_of(target).empty() ||
        !disks_.insert(device->key).second) {
      return;
    }
    const std::string kind = attribute_of(from, "device");
    const bool is_drive = is_listed_in(kind, {"cdrom", "floppy"});
    Node disk = open(devices, from, {"model"});
    add_attribute(disk, "device", is_drive ? kind : "disk");
    if (!host_.attach_disk(disk, from, *device)) {
      if (!is_drive) {
        devices.remove_child(disk);
        return;
      }
      add_attribute(disk, "type", "file");
      add_attribute(disk.append_child("driver"), "type", "raw");
    }
    const Node driver = disk.child("driver");
    if (!driver.attribute("name")) add_attribute(driver, "name", "qemu");
    for (const char* key : {"cache", "io", "discard", "detect_zeroes", "error_policy",
                            "rerror_policy", "iothread", "queues", "queue_size"}) {
      const std::string value = attribute_of(from.child("driver"), key);
      if (is_name(value)) add_attribute(driver, key, value);
    }
    if (device->facts.writes.empty() && !disk.child("transient")) disk.append_child("readonly");
    copy_children(disk, from,
                  {"target", "serial", "wwn", "vendor", "product", "boot", "address", "alias",
                   "geometry", "blockio", "iotune"});
  }

  void add_interface(Node devices, const Node& from) {
    Node interface = open(devices, from, {});
    if (!host_.attach_interface(interface, from)) {
      devices.remove_child(interface);
      return;
    }
    copy_children(interface, from, {"mac", "model", "link", "address", "alias", "acpi"});
    // These attributes keep a guest from booting from the network.
    if (const Node rom = from.child("rom"); rom.attribute("enabled") || rom.attribute("bar")) {
      open(interface, rom, {"enabled", "bar"});
    }
    // libvirt does not connect such an interface, so it could not apply the other settings.
    if (attribute_of(interface, "type") == "ethernet") return;
    if (attribute_of(from, "trustGuestRxFilters") == "no") {
      add_attribute(interface, "trustGuestRxFilters", "no");
    }
    // A port group selects the VLAN and the bandwidth within a libvirt network.
    const Node source = interface.child("source");
    if (source.attribute("network") && !source.attribute("portgroup")) {
      copy_attributes(source, from.child("source"), {"portgroup"});
    }
    if (attribute_of(from.child("virtualport"), "type") == "openvswitch") {
      open(interface, from.child("virtualport"), {"type"});
    }
    copy_children(interface, from,
                  {"driver", "mtu", "boot", "vlan", "bandwidth", "port", "filterref"});
    // On a bridge, this is what keeps the guests of a private macvtap device apart.
    if (attribute_of(from.child("source"), "mode") == "private" && source.attribute("bridge") &&
        !interface.child("port")) {
      add_attribute(interface.append_child("port"), "isolated", "yes");
    }
  }

  // A device keeps its file if that is allowed. libvirt chooses the socket of a virtio channel, and
  // any other device becomes a terminal.
  void add_character_device(Node devices, const Node& from) {
    const std::string type = attribute_of(from, "type");
    const std::string target = attribute_of(from.child("target"), "type");
    if (target == "guestfwd") return;
    const Node source = from.child("source");
    const std::string file = type == "file" ? host_.resolve(HostResource::log_file, from.name(),
                                                            attribute_of(source, "path"))
                                            : "";
    Node device = open(devices, from, {});
    if (!file.empty()) {
      add_attribute(device, "type", "file");
      add_attribute(open(device, source, {"append"}), "path", file);
    } else if (type == "unix" && target == "virtio" && std::string_view(from.name()) == "channel") {
      add_attribute(device, "type", type);
      if (attribute_of(source, "mode") == "bind" && !source.attribute("path")) {
        open(device, source, {"mode"});
      }
    } else {
      add_attribute(device, "type", is_listed_in(type, {"null", "spicevmc"}) ? type : "pty");
    }
    copy_children(device, from, {"target", "address", "alias"});
  }

  HostBindings& host_;
  std::vector<Node> origins_;
  std::set<std::string> disks_;  // their keys
};

}  // namespace

Result<FilteredDomain> filter_domain(const std::string& xml, HostBindings& host) {
  pugi::xml_document document;
  const bool parsed = document.load_buffer(xml.data(), xml.size());
  const pugi::xml_node root = document.child("domain");
  if (!parsed || !is_listed_in(attribute_of(root, "type"), {"kvm", "qemu"})) {
    return Error{"expected a <domain> of the type kvm or qemu"};
  }
  // The XML of a running domain can be larger than a declared one.
  if (xml.size() > 4 * limits::kDomainXml) return Error{"it is too large"};
  return DomainFilter(host).build(root);
}

std::string network_of(const pugi::xml_node& interface) {
  const std::string type = attribute_of(interface, "type");
  if (!is_listed_in(type, {"bridge", "network", "direct"})) return "";
  const pugi::xml_node source = interface.child("source");
  if (source.attribute("network")) return attribute_of(source, "network");
  return attribute_of(source, type == "direct" ? "dev" : "bridge");
}

bool has_qcow2_name(const std::string& path) {
  return lower_ascii(path).ends_with(".qcow2");
}

bool is_packaged_emulator(const std::string& path) {
  constexpr std::string_view kPrefix = "/usr/bin/qemu-system-";
  return is_listed_in(path, {"/usr/bin/kvm", "/usr/libexec/qemu-kvm"}) ||
         (path.starts_with(kPrefix) && is_name(path.substr(kPrefix.size())));
}

void add_attribute(pugi::xml_node element, const char* name, const std::string& value) {
  element.append_attribute(name).set_value(value.c_str());
}

void attach_path(pugi::xml_node disk, const std::string& path, const std::string& format) {
  const bool block = path.starts_with("/dev/");
  add_attribute(disk, "type", block ? "block" : "file");
  add_attribute(disk.append_child("driver"), "type", format);
  add_attribute(disk.append_child("source"), block ? "dev" : "file", path);
  disk.append_child("backingStore");
}

}  // namespace clusterd::domain
