#include "resource-agents/block/copy/test_copy.h"

#include <initializer_list>
#include <pugixml.hpp>
#include <set>
#include <string_view>
#include <utility>

#include "clusterd/domain/foreign_domain.h"
#include "clusterd/domain/restored_domain.h"
#include "clusterd/domain/values.h"
#include "resource-agents/block/image/overlay.h"

namespace clusterd::block {
namespace {

class TestBindings final : public domain::HostBindings {
 public:
  using Node = pugi::xml_node;

  TestBindings(const TestCopyPlan& plan, const Node& declared, TestCopy& copy)
      : plan_(plan), declared_(declared), copy_(copy) {}

  bool attach_disk(Node disk, const Node& from, const domain::Device&) override {
    const auto stored = plan_.disks.find(domain::attribute_of(from.child("target"), "dev"));
    if (stored == plan_.disks.end()) return false;
    attach_overlay(disk, stored->second.overlay, stored->second.socket);
    if (plan_.secret.empty()) return true;
    Node encryption = disk.child("source").append_child("encryption");
    domain::add_attribute(encryption, "format", "luks");
    const Node secret = encryption.append_child("secret");
    domain::add_attribute(secret, "type", "passphrase");
    domain::add_attribute(secret, "uuid", plan_.secret);
    return true;
  }

  bool attach_interface(Node interface, const Node& from) override {
    copy_.taps.push_back(plan_.tap_prefix + std::to_string(copy_.taps.size()));
    domain::add_attribute(interface, "type", "ethernet");
    domain::add_attribute(interface.append_child("target"), "dev", copy_.taps.back());
    // A passed-through adapter has no model, and libvirt's default is one that few guests support.
    if (!from.child("model") && domain::attribute_of(from, "type") == "hostdev") {
      domain::add_attribute(interface.append_child("model"), "type", "virtio");
    }
    return true;
  }

  // finish() takes the files of <os> from the declared domain.
  std::string resolve(domain::HostResource kind, const std::string&, const std::string&) override {
    if (kind != domain::HostResource::tpm_secret) return "";
    return domain::attribute_of(domain::emulated_tpm(declared_).child("encryption"), "secret");
  }

  void finish(Node root) override {
    replace_identity(root);
    replace_boot_files(child_of(root, "os"));
    // libvirt's defaults stop a copy that fails, and need nothing from the host.
    remove_children(root, {"on_poweroff", "on_reboot", "on_crash", "launchSecurity", "seclabel"});
    Node devices = child_of(root, "devices");
    for (Node next = devices.first_child(); next;) {
      const Node device = std::exchange(next, next.next_sibling());
      if (!isolate(device)) devices.remove_child(device);
    }
    devices.prepend_copy(declared_.child("devices").child("emulator"));
  }

 private:
  static Node child_of(Node parent, const char* name) {
    return parent.child(name) ? parent.child(name) : parent.append_child(name);
  }

  static void remove_children(Node parent, std::initializer_list<const char*> names) {
    for (const char* name : names) {
      while (parent.remove_child(name)) {
      }
    }
  }

  void replace_identity(Node root) const {
    if (!plan_.virt_type.empty()) root.attribute("type") = plan_.virt_type.c_str();
    remove_children(root, {"name", "uuid"});
    root.prepend_child("uuid").text() = plan_.uuid.str().c_str();
    root.prepend_child("name").text() = plan_.name.c_str();
    root.child("genid").remove_children();  // libvirt generates a new one
    // libvirt rejects a system UUID that differs from that of the domain.
    Node system = root.child("sysinfo").child("system");
    system.remove_child(system.find_child_by_attribute("entry", "name", "uuid"));
  }

  void replace_boot_files(Node os) const {
    const Node declared = declared_.child("os");
    os.remove_attribute("firmware");
    os.append_copy(declared.attribute("firmware"));
    os.remove_child("nvram");
    for (const char* name : {"firmware", "loader", "kernel", "initrd", "cmdline", "dtb", "acpi"}) {
      os.remove_child(name);
      os.append_copy(declared.child(name));
    }
    const Node loader = declared.child("loader");
    const bool is_uefi = domain::attribute_of(loader, "type") == "pflash" ||
                         domain::attribute_of(declared, "firmware") == "efi";
    if (!is_uefi || domain::attribute_of(loader, "stateless") == "yes") return;
    Node variables = os.append_child("nvram");
    variables.append_copy(declared.child("nvram").attribute("template"));
    variables.text() = plan_.nvram.c_str();
  }

  // Removes from a device what would let a user reach the copy, or outlive it. Returns whether the
  // copy keeps the device.
  bool isolate(Node device) {
    const std::string_view kind = device.name();
    if (kind == "graphics" || kind == "parallel") return false;
    if (kind == "channel") {
      const std::string name = domain::attribute_of(device.child("target"), "name");
      if (name != "org.qemu.guest_agent.0") return false;
      device.attribute("type") = "unix";
      copy_.has_agent = true;
    } else if (kind == "serial" || kind == "console") {
      device.attribute("type") = "null";
    } else if (kind == "disk") {
      // The file system of the overlay may not support direct I/O.
      for (const char* key : {"cache", "io", "iothread"})
        device.child("driver").remove_attribute(key);
    } else if (kind == "watchdog") {
      device.remove_attribute("action");  // the default is a reset
    } else if (kind == "tpm") {
      // libvirt keeps the state under the copy's UUID, and deletes it when the copy stops.
      device.child("backend").remove_attribute("persistent_state");
    }
    return true;
  }

  const TestCopyPlan& plan_;
  const Node declared_;
  TestCopy& copy_;
};

}  // namespace

Result<TestCopy> make_test_copy(const std::string& xml, const TestCopyPlan& plan) {
  pugi::xml_document declaration;
  if (!declaration.load_string(plan.declared_xml.c_str())) {
    return Error{"the VM has no valid declared domain XML"};
  }
  const auto declared = declaration.child("domain");
  if (Status shareable = domain::check_shared_loader(declared); !shareable) {
    return shareable.error();
  }
  TestCopy copy;
  TestBindings bindings(plan, declared, copy);
  const auto filtered = domain::filter_domain(xml, bindings);
  if (!filtered) return filtered.error().in("the restore point has no valid domain XML");
  copy.xml = filtered.value().xml;
  std::set<std::string> dropped = filtered.value().dropped;
  for (const char* renewed : {"name", "uuid", "genid"}) dropped.erase(renewed);
  copy.omitted.assign(dropped.begin(), dropped.end());
  return copy;
}

}  // namespace clusterd::block
