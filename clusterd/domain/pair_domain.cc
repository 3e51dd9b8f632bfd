#include "clusterd/domain/pair_domain.h"

#include <sstream>

#include "clusterd/domain/values.h"

namespace clusterd::domain {
namespace {

const std::string kPairElement = std::string(kPairPrefix) + ":pair";

pugi::xml_node ensure_child(pugi::xml_node parent, const char* name) {
  return parent.child(name) ? parent.child(name) : parent.append_child(name);
}

pugi::xml_node disk_with_target(const pugi::xml_node& domain, const std::string& target) {
  for (const pugi::xml_node& disk : domain.child("devices").children("disk")) {
    if (attribute_of(disk.child("target"), "dev") == target) return disk;
  }
  return {};
}

void write_pair_attributes(pugi::xml_node element, const PairMetadata& metadata) {
  put_attribute(element, "role", metadata.is_secondary ? "secondary" : "primary");
  put_attribute(element, "disk", metadata.disk);
  put_attribute(element, "declared", metadata.declared);
  put_attribute(element, "format", metadata.format);
  put_attribute(element, "seed", metadata.seed);
  put_attribute(element, "copy", metadata.copy);
  put_attribute(element, "replaces", metadata.replaces);
  put_attribute(element, "inode", std::to_string(metadata.inode));
  put_attribute(element, "replaced_inode", std::to_string(metadata.replaced_inode));
}

void write_pair_metadata(pugi::xml_node domain, const PairMetadata& metadata) {
  pugi::xml_node list = ensure_child(domain, "metadata");
  list.remove_child(kPairElement.c_str());
  pugi::xml_node element = list.append_child(kPairElement.c_str());
  put_attribute(element, ("xmlns:" + std::string(kPairPrefix)).c_str(), kPairNamespace);
  write_pair_attributes(element, metadata);
}

std::string raw_text(const pugi::xml_node& node) {
  std::ostringstream out;
  node.print(out, "", pugi::format_raw);
  return out.str();
}

void add_arguments(pugi::xml_node domain, std::initializer_list<std::string> words) {
  put_attribute(domain, "xmlns:qemu", "http://libvirt.org/schemas/domain/qemu/1.0");
  pugi::xml_node arguments = ensure_child(domain, "qemu:commandline");
  for (const std::string& word : words) {
    put_attribute(arguments.append_child("qemu:arg"), "value", word);
  }
}

}  // namespace

Result<std::string> primary_domain(const std::string& xml, const std::string& disk) {
  pugi::xml_document document;
  document.load_string(xml.c_str());
  const pugi::xml_node domain = document.child("domain");
  const pugi::xml_node replicated = disk_with_target(domain, disk);
  PairMetadata metadata{.disk = disk, .declared = attribute_of(replicated.child("source"), "file")};
  if (metadata.declared.empty()) return Error{"the domain has no file as its disk " + disk};
  const pugi::xml_node driver = ensure_child(replicated, "driver");
  metadata.format = driver.attribute("type").as_string("raw");
  // A write that the secondary has not received is repeated when the primary runs alone.
  put_attribute(driver, "error_policy", "stop");
  put_attribute(driver, "rerror_policy", "stop");
  for (pugi::xml_node other : domain.child("devices").children("disk")) {
    if (other == replicated || other.child("readonly")) continue;
    if (attribute_of(other, "device") == "cdrom") continue;
    other.append_child("readonly");
    metadata.seed = attribute_of(other.child("target"), "dev");
  }
  for (const pugi::xml_node& interface : domain.child("devices").children("interface")) {
    put_attribute(ensure_child(interface, "driver"), "name", "qemu");
    interface.child("driver").remove_attribute("queues");
  }
  // These offloads enlarge the header of a packet, and colo-compare then sends it without a delay
  // (parse_packet_early() in QEMU 11.1).
  for (const std::string offload :
       {"host_tunnel", "host_tunnel_csum", "guest_tunnel", "guest_tunnel_csum"}) {
    add_arguments(domain, {"-global", "virtio-net-device." + offload + "=off"});
  }
  write_pair_metadata(domain, metadata);
  return raw_text(domain);
}

std::string secondary_domain(const std::string& primary, const PairMetadata& metadata,
                             const std::string& machine) {
  pugi::xml_document document;
  document.load_string(primary.c_str());
  const pugi::xml_node domain = document.child("domain");
  put_attribute(disk_with_target(domain, metadata.disk).child("source"), "file", metadata.copy);
  if (!machine.empty()) put_attribute(domain.child("os").child("type"), "machine", machine);
  add_arguments(domain, {"-incoming", "defer"});
  write_pair_metadata(domain, metadata);
  return raw_text(domain);
}

std::optional<PairMetadata> read_pair_metadata(const pugi::xml_node& domain) {
  const pugi::xml_node element = domain.child("metadata").child(kPairElement.c_str());
  if (!element) return std::nullopt;
  return PairMetadata{attribute_of(element, "role") == "secondary",
                      element.attribute("disk").value(),
                      element.attribute("declared").value(),
                      element.attribute("format").value(),
                      element.attribute("seed").value(),
                      element.attribute("copy").value(),
                      element.attribute("replaces").value(),
                      element.attribute("inode").as_ullong(),
                      element.attribute("replaced_inode").as_ullong()};
}

std::optional<PairMetadata> read_pair_metadata(const std::string& xml) {
  pugi::xml_document document;
  if (xml.find(kPairNamespace) == xml.npos || !document.load_string(xml.c_str())) return {};
  return read_pair_metadata(document.child("domain"));
}

std::string pair_element(const PairMetadata& metadata) {
  pugi::xml_document document;
  write_pair_attributes(document.append_child("pair"), metadata);
  return raw_text(document);
}

void show_declared_disks(pugi::xml_node domain) {
  const auto metadata = read_pair_metadata(domain);
  if (!metadata) return;
  const pugi::xml_node source = disk_with_target(domain, metadata->disk).child("source");
  if (!metadata->copy.empty() && metadata->copy == source.attribute("file").value()) {
    put_attribute(source, "file", metadata->declared);
  }
  if (!metadata->seed.empty()) disk_with_target(domain, metadata->seed).remove_child("readonly");
}

}  // namespace clusterd::domain
