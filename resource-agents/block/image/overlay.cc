#include "resource-agents/block/image/overlay.h"

#include "clusterd/domain/source.h"
#include "resource-agents/block/capture/scratch_file.h"
#include "resource-agents/libvirt/files/qemu_users.h"

namespace clusterd::block {

Status create_overlay(const std::string& path, std::uint64_t size, const std::string& passphrase) {
  const auto file = create_qcow2(path, size, passphrase);
  return file ? ok_status() : file.error();
}

void attach_overlay(pugi::xml_node disk, const std::string& overlay, const std::string& socket) {
  const auto set = [](pugi::xml_node element, const char* name, const char* value) {
    element.remove_attribute(name);
    element.append_attribute(name) = value;
  };
  pugi::xml_document kept;
  const pugi::xml_node encryption = kept.append_copy(domain::encryption_of(disk));
  for (const char* name : {"source", "backingStore", "auth", "encryption", "mirror"}) {
    disk.remove_child(name);
  }
  set(disk, "type", "file");
  if (!disk.child("driver")) set(disk.prepend_child("driver"), "name", "qemu");
  set(disk.child("driver"), "type", "qcow2");
  set(disk.append_child("source"), "file", overlay.c_str());
  disk.child("source").append_copy(encryption);
  pugi::xml_node backing = disk.append_child("backingStore");
  set(backing, "type", "network");
  set(backing.append_child("format"), "type", "raw");
  pugi::xml_node source = backing.append_child("source");
  set(source, "protocol", "nbd");
  set(source.append_child("host"), "transport", "unix");
  set(source.child("host"), "socket", socket.c_str());
  backing.append_child("backingStore");
}

Result<uid_t> qemu_uid(libvirt::Session& session, const std::string& xml) {
  if (const auto user = libvirt::qemu_user_of(xml)) return *user;
  const auto capabilities = session.capabilities_xml();
  if (!capabilities) return capabilities.error();
  // libvirt reports no DAC label if it runs QEMU as its own user.
  const auto users = libvirt::default_qemu_users(capabilities.value());
  return users && !users->empty() ? *users->begin() : ::geteuid();
}

}  // namespace clusterd::block
