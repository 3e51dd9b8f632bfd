#include "clusterd/domain/standby_domain.h"

#include <algorithm>
#include <initializer_list>
#include <pugixml.hpp>
#include <sstream>
#include <string_view>

#include "clusterd/base/text.h"
#include "clusterd/domain/device.h"
#include "clusterd/domain/values.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/notices/plans.h"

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

// The header of a qcow2 image can name any file of the host. The peer controls every byte of a raw
// disk, a log or a firmware file, and a later offer could declare that file as qcow2. The name of a
// file therefore determines whether it is a qcow2 image.
bool has_qcow2_name(const std::string& path) {
  return lower_ascii(path).ends_with(".qcow2");
}

bool is_file_location(const std::string& location) {
  return location.starts_with('/') && !location.starts_with("/dev/");
}

// A guest could fill the host's file system with dumps of its memory.
bool dumps_memory(const pugi::xml_node& element) {
  const std::string_view name = element.name();
  return (name == "on_crash" && text_of(element).starts_with("coredump")) ||
         (name == "watchdog" && attribute_of(element, "action") == "dump");
}

class StandbyBuilder {
 public:
  using Node = pugi::xml_node;

  StandbyBuilder(const std::string& vm, const RecoveryPlan& plan, const Site& site)
      : vm_(vm), plan_(plan), site_(site) {}

  StandbyDomain build(const std::string& xml) && {
    pugi::xml_document offered;
    const bool parsed = offered.load_buffer(xml.data(), xml.size());
    const Node from = offered.child("domain");
    if (!parsed || !is_listed_in(attribute_of(from, "type"), {"kvm", "qemu"})) {
      refuse(notice::offer_domain_invalid(vm_, "expected a <domain> of the type kvm or qemu"));
      return std::move(result_);
    }
    pugi::xml_document document;
    const Node root = open(document, from, {"type"});
    for (const Node& element : from.children()) {
      if (element.type() == pugi::node_element) add_setting(root, element);
    }
    std::ostringstream text;
    document.save(text, "  ", pugi::format_indent | pugi::format_no_declaration);
    result_.xml = text.str();
    return std::move(result_);
  }

 private:
  void refuse(Notice problem) { result_.problems.push_back(std::move(problem)); }
  void omit(const Node& element) {
    constexpr std::size_t kMaxOmitted = 32;
    if (result_.omitted.size() >= kMaxOmitted) return;
    const auto device = read_device(element);
    result_.omitted.insert(sanitize_line(device ? device->key : element.name(), 80));
  }

  static void put(Node element, const char* name, const std::string& value) {
    element.append_attribute(name).set_value(value.c_str());
  }

  // Appends an element with the name of `from`, and with those of its attributes.
  static Node open(Node parent, const Node& from, Words attributes) {
    Node element = parent.append_child(from.name());
    for (const std::string_view name : attributes) {
      const auto attribute = from.attribute(name.data());
      if (attribute && is_inert(attribute.value())) put(element, name.data(), attribute.value());
    }
    return element;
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
      return omit(from);
    }
    Node element = parent.append_child(from.name());
    for (const pugi::xml_attribute& attribute : from.attributes()) {
      const std::string_view key = attribute.name();
      const std::string value = attribute.value();
      const bool harmless = key == "timezone" ? is_time_zone(value) : is_inert(value);
      if (!is_name(key) || element.attribute(attribute.name()) || !harmless ||
          is_listed_in(key, {"xmlns", "cpuset", "placement", "file", "path", "dir", "socket"})) {
        continue;
      }
      put(element, attribute.name(), value);
    }
    if (!text_of(from).empty()) {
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

  // Returns the path of a file at this site, or an empty string if the peer may not use it.
  std::string allowed_file(const std::string& offered) {
    const std::string path = map_location(plan_, offered);
    return allows_plain_file(path) ? *result_.files.insert(path).first : "";
  }

  [[nodiscard]] bool allows_plain_file(const std::string& path) const {
    return is_file_location(path) && !has_qcow2_name(path) && allows_path(site_, path);
  }

  void refuse_path(const std::string& device, const std::string& offered) {
    refuse(notice::offer_path_not_allowed(vm_, device, map_location(plan_, offered)));
  }

  void add_setting(Node root, const Node& from) {
    const std::string_view name = from.name();
    // clusterd reads only the first of these elements, but libvirt merges them.
    if (root.child(from.name())) return omit(from);
    if (name == "os") return add_os(open(root, from, {"firmware"}), from);
    if (name == "devices") {
      const Node devices = open(root, from, {});
      for (const Node& device : from.children()) {
        if (device.type() == pugi::node_element) add_device(devices, device);
      }
    } else if (is_listed_in(name, {"name", "uuid", "genid", "memory", "currentMemory", "maxMemory",
                                   "vcpu", "vcpus", "iothreads", "iothreadids", "cpu", "features",
                                   "clock", "pm", "on_poweroff", "on_reboot", "on_crash"}) ||
               (name == "sysinfo" && attribute_of(from, "type") == "smbios")) {
      copy(root, from);
    } else if (!is_listed_in(name, {"title", "description", "metadata", "resource"})) {
      omit(from);
    }
  }

  void add_os(Node os, const Node& from) {
    for (const Node& child : from.children()) {
      const std::string_view name = child.name();
      if (child.type() != pugi::node_element) continue;
      if (is_listed_in(name, {"type", "boot", "bootmenu", "bios", "firmware"}) ||
          (name == "smbios" && attribute_of(child, "mode") != "host")) {
        copy(os, child);
      } else if (name == "cmdline") {
        open(os, child, {}).text().set(text_of(child).c_str());
      } else if (is_listed_in(name, {"kernel", "initrd", "dtb"})) {
        const std::string path = allowed_file(text_of(child));
        if (path.empty()) refuse_path(child.name(), text_of(child));
        open(os, child, {}).text().set(path.c_str());
      } else if (name == "loader") {
        Node loader = open(os, child, {"type", "secure", "stateless"});
        if (text_of(child).empty()) continue;
        put(loader, "readonly", "yes");
        loader.text().set(firmware_image("loader", text_of(child)).c_str());
      } else if (name == "nvram") {
        add_nvram(open(os, child, {}), child);
      } else {
        omit(child);
      }
    }
  }

  std::string firmware_image(const char* device, const std::string& offered) {
    std::string path = is_packaged_firmware(offered) ? offered : allowed_file(offered);
    if (path.empty()) refuse_path(device, offered);
    return path;
  }

  // Without an allowed path, libvirt keeps the variables in a file that is named after the domain.
  void add_nvram(Node nvram, const Node& from) {
    if (from.attribute("template")) {
      put(nvram, "template", firmware_image("nvram", attribute_of(from, "template")));
    }
    const auto device = read_device(from);
    const std::string path = map_location(plan_, device ? device->facts.writes : "");
    if (allows_plain_file(path)) nvram.text().set(path.c_str());
  }

  void add_device(Node devices, const Node& from) {
    const std::string_view name = from.name();
    const std::string type = attribute_of(from, "type");
    if (name == "disk") return add_disk(devices, from);
    if (name == "interface") return add_interface(devices, from);
    if (is_listed_in(name, {"serial", "console", "channel", "parallel"})) {
      return add_character_device(devices, from);
    }
    if (name == "emulator") return;                 // libvirt selects this host's
    if (name == "audio" && type == "none") return;  // libvirt adds it by itself
    if (name == "graphics" && is_listed_in(type, {"vnc", "spice"})) {
      add_graphics(open(devices, from, {"type", "keymap"}), from);
    } else if (name == "rng") {
      Node rng = open(devices, from, {"model"});
      copy_children(rng, from, {"rate", "address"});
      Node backend = rng.append_child("backend");
      put(backend, "model", "random");
      backend.text().set("/dev/urandom");
    } else if (name == "tpm" && attribute_of(from.child("backend"), "type") == "emulator") {
      const Node backend = from.child("backend");
      if (backend.child("encryption")) refuse(notice::offer_encrypted(vm_, "tpm"));
      copy_children(open(open(devices, from, {"model"}), backend, {"type", "version"}), backend,
                    {"active_pcr_banks"});
    } else if (is_listed_in(name, {"controller", "video", "memballoon", "watchdog", "panic", "hub",
                                   "iommu"}) ||
               (name == "input" && is_listed_in(type, {"mouse", "tablet", "keyboard"})) ||
               (name == "memory" &&
                is_listed_in(attribute_of(from, "model"), {"dimm", "virtio-mem"}))) {
      copy(devices, from);
    } else {
      omit(from);
    }
  }

  // Every local user can connect to a port. A console that was closed to them stays closed, and is
  // reached through libvirt.
  static void add_graphics(Node graphics, const Node& from) {
    if (from.attribute("passwd") || from.attribute("socket") ||
        is_listed_in(attribute_of(from.child("listen"), "type"), {"socket", "none"})) {
      return put(graphics.append_child("listen"), "type", "none");
    }
    put(graphics, "autoport", "yes");
    put(graphics, "listen", "127.0.0.1");
  }

  // Establishes the rule of has_qcow2_name(). Deltas do not depend on the format.
  static void bind_format_to_name(std::string& location, std::string& format) {
    if (is_file_location(location)) {
      if (has_qcow2_name(location) != (format == "qcow2")) location += "." + format;
    } else {
      format = "raw";
    }
  }

  // Returns the source as `disks` names it, or an empty string for an empty drive.
  static std::string location_of(const Node& disk, const DeviceFacts& facts) {
    for (const char* path : {"file", "dev"}) {
      if (disk.child("source").attribute(path)) return attribute_of(disk.child("source"), path);
    }
    if (!facts.writes.empty()) return std::string(without_servers(facts.writes));
    return facts.reads.empty() ? "" : std::string(without_servers(facts.reads.front()));
  }

  void add_disk(Node devices, const Node& from) {
    const auto device = read_device(from);
    if (!device) return omit(from);
    const std::string offered = location_of(from, device->facts);
    std::string location = map_location(plan_, offered);
    std::string format = attribute_of(from.child("driver"), "type");
    if (format.empty()) format = "raw";
    const std::string kind = attribute_of(from, "device");
    const bool writable = !device->facts.writes.empty();
    bool usable = allows_path(site_, location);
    if (!writable) {
      // This site does not create the image, so its header could name any file of the host.
      usable = usable && format == "raw" && kind != "lun";
      if (!usable && !offered.empty()) omit(from);
      if (!usable && kind != "cdrom") return;
      format = "raw";
    } else if (!usable) {
      return refuse_path(device->key, offered);
    } else if (!is_listed_in(format, {"raw", "qcow2"})) {
      return refuse(notice::offer_disk_format(vm_, device->key, format));
    } else if (device->facts.shareable || kind == "lun") {
      return refuse(notice::offer_disk_shareable(vm_, device->key));
    } else if (from.child("encryption") || from.child("source").child("encryption")) {
      return refuse(notice::offer_encrypted(vm_, device->key));
    } else if (plan_.storage_adapter.empty()) {
      bind_format_to_name(location, format);
    }
    Node disk = open(devices, from, {"device", "model"});
    Node driver = disk.append_child("driver");
    put(driver, "name", "qemu");
    put(driver, "type", format);
    for (const char* key : {"cache", "io", "discard", "detect_zeroes", "error_policy",
                            "rerror_policy", "iothread", "queues", "queue_size"}) {
      const std::string value = attribute_of(from.child("driver"), key);
      if (is_name(value)) put(driver, key, value);
    }
    if (usable) {
      add_disk_source(disk, location);
      // Media are not replicated, and a missing one must not prevent a failover.
      if (kind == "cdrom" && disk.child("source").attribute("file")) {
        put(disk.child("source"), "startupPolicy", "optional");
      }
    } else {
      put(disk, "type", "file");
    }
    if (!writable) disk.append_child("readonly");
    copy_children(disk, from,
                  {"target", "serial", "wwn", "vendor", "product", "boot", "address", "alias",
                   "geometry", "blockio", "iotune"});
  }

  void add_disk_source(Node disk, const std::string& location) const {
    Node source = disk.append_child("source");
    disk.append_child("backingStore");  // a replica is one image
    if (location.starts_with('/')) {
      const bool block = location.starts_with("/dev/");
      put(disk, "type", block ? "block" : "file");
      return put(source, block ? "dev" : "file", location);
    }
    put(disk, "type", "network");
    put(source, "protocol", "rbd");
    put(source, "name", location.substr(location.find(':') + 1));
    if (!site_.ceph_config.empty()) put(source.append_child("config"), "file", site_.ceph_config);
    if (site_.ceph_secret.empty()) return;
    Node auth = source.append_child("auth");
    put(auth, "username", site_.ceph_user.empty() ? "admin" : site_.ceph_user);
    const Node secret = auth.append_child("secret");
    put(secret, "type", "ceph");
    put(secret, "uuid", site_.ceph_secret);
  }

  void add_interface(Node devices, const Node& from) {
    const std::string type = attribute_of(from, "type");
    if (!is_listed_in(type, {"bridge", "network", "direct"})) return omit(from);
    const Node offered = from.child("source");
    const char* key = offered.attribute("network") ? "network"
                      : type == "direct"           ? "dev"
                                                   : "bridge";
    std::string network = attribute_of(offered, key);
    const auto mapped = plan_.bridges.find(network);
    if (mapped != plan_.bridges.end()) network = mapped->second;
    if (!site_.allow_bridges.contains(network)) {
      return refuse(notice::offer_bridge_not_allowed(vm_, network));
    }
    // A libvirt network remains one, unless the plan maps it to a bridge.
    const char* kind =
        offered.attribute("network") && mapped == plan_.bridges.end() ? "network" : "bridge";
    Node interface = devices.append_child("interface");
    put(interface, "type", kind);
    put(interface.append_child("source"), kind, network);
    if (attribute_of(from.child("virtualport"), "type") == "openvswitch") {
      open(interface, from.child("virtualport"), {"type"});
    }
    copy_children(
        interface, from,
        {"mac", "model", "driver", "link", "mtu", "vlan", "bandwidth", "boot", "address", "alias"});
    if (from.child("filterref")) omit(from.child("filterref"));
  }

  // A device keeps its file if that is allowed. libvirt chooses the socket of a virtio channel, and
  // any other device becomes a terminal.
  void add_character_device(Node devices, const Node& from) {
    const std::string type = attribute_of(from, "type");
    const std::string target = attribute_of(from.child("target"), "type");
    if (target == "guestfwd") return omit(from);
    const std::string file =
        type == "file" ? allowed_file(attribute_of(from.child("source"), "path")) : "";
    Node device = open(devices, from, {});
    if (!file.empty()) {
      put(device, "type", "file");
      put(open(device, from.child("source"), {"append"}), "path", file);
    } else if (is_listed_in(type, {"pty", "null", "spicevmc"}) ||
               (type == "unix" && target == "virtio" &&
                std::string_view(from.name()) == "channel")) {
      put(device, "type", type);
    } else {
      put(device, "type", "pty");
      result_.omitted.insert(std::string(from.name()) + "/source");
    }
    copy_children(device, from, {"target", "address", "alias"});
  }

  const std::string& vm_;
  const RecoveryPlan& plan_;
  const Site& site_;
  StandbyDomain result_;
};

}  // namespace

StandbyDomain standby_domain(const std::string& vm, const std::string& xml,
                             const RecoveryPlan& plan, const Site& site) {
  return StandbyBuilder(vm, plan, site).build(xml);
}

}  // namespace clusterd::domain
