#include "resource-agents/readiness/validate_domain.h"

#include <libvirt/virterror.h>

#include <pugixml.hpp>
#include <sstream>
#include <string_view>

#include "clusterd/domain/running_devices.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/files/domain_xml.h"
#include "resource-agents/libvirt/operations/classify_error.h"

namespace clusterd::readiness {
namespace {

// Asks libvirt for QEMU's command line, which it builds in the same way as for a start.
Validation convert_domain(virConnect* connection, const pugi::xml_document& domain) {
  std::ostringstream xml;
  domain.save(xml, "", pugi::format_raw);
  const libvirt::Text command(
      virConnectDomainXMLToNative(connection, "qemu-argv", xml.str().c_str(), 0));
  if (command) return {};
  const std::string message = virGetLastErrorMessage();
  const int code = virGetLastErrorCode();
  const StartError error = libvirt::classify_start_error(code, virGetLastErrorDomain(), message);
  if (virConnectIsAlive(connection) != 1 || error == StartError::libvirt_unavailable) {
    return {Validation::Kind::interrupted, message};
  }
  // VIR_ERR_NO_SUPPORT concerns the call itself, or the lookup of a storage pool.
  const bool rejected = code != VIR_ERR_NO_SUPPORT && (error == StartError::unsupported ||
                                                       error == StartError::invalid_definition);
  return rejected ? Validation{Validation::Kind::rejected, message} : Validation{};
}

void remove_selected(pugi::xml_node parent, const char* query) {
  for (const auto& found : parent.select_nodes(query)) found.parent().remove_child(found.node());
}

// A complete conversion would create tap devices and read secrets. A disk in a pool that does not
// exist ends it after the validation of the XML, and before libvirt prepares any device.
void add_end_of_validation(pugi::xml_node root) {
  pugi::xml_node devices = root.child("devices");
  if (!devices) devices = root.append_child("devices");
  // libvirt may open a volume for its size, and version 9.0 crashes on such an interface.
  remove_selected(devices, "disk[@type='volume'] | interface[@type='hostdev']");
  constexpr std::string_view kDisk =
      "<disk type='volume'><source pool='clusterd-end-of-validation' volume='none'/>"
      "<target dev='vdzzz' bus='virtio'/></disk>";
  devices.append_buffer(kDisk.data(), kDisk.size());
}

// libvirt compares the guest's CPU with the host's only after it has prepared the disks.
void reduce_to_cpu(pugi::xml_node root) {
  remove_selected(
      root, "os/*[not(self::type)] | cpu/numa | cpu/topology | devices/*[not(self::emulator)]");
  remove_selected(root, "*[not(self::name or self::os or self::cpu or self::devices)]");
  root.child("os").remove_attributes();
  root.append_child("memory").text() = 16384;  // KiB
}

}  // namespace

Validation validate_domain(virConnect* connection, const std::string& name,
                           const DomainDefinition& definition) {
  auto xml = domain::apply_changes(definition.declared.text(), definition.changes);
  if (xml) xml = libvirt::prepare_domain_xml(xml.value(), {OpId{}, definition.vm, name, {}});
  if (!xml) return {Validation::Kind::rejected, xml.error().message};
  pugi::xml_document document;
  document.load_string(xml.value().c_str());
  const pugi::xml_node root = document.child("domain");
  // These machines have no PCI bus for the additional disk.
  if (root.select_node("os/type[@machine='microvm' or @machine='isapc']")) return {};
  add_end_of_validation(root);
  Validation whole = convert_domain(connection, document);
  if (whole.kind != Validation::Kind::accepted || !root.child("cpu")) return whole;
  reduce_to_cpu(root);
  return convert_domain(connection, document);
}

}  // namespace clusterd::readiness
