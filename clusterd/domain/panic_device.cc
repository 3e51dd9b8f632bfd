#include "clusterd/domain/panic_device.h"

#include <string>

#include "clusterd/domain/values.h"

namespace clusterd::domain {

void add_panic_device(pugi::xml_node root) {
#if defined(__x86_64__) || defined(__i386__)
  constexpr bool kHostIsX86 = true;
#else
  constexpr bool kHostIsX86 = false;
#endif
  const pugi::xml_node type = root.child("os").child("type");
  const std::string arch = attribute_of(type, "arch");  // libvirt defaults to that of the host
  const std::string machine = attribute_of(type, "machine");
  const bool x86 = arch.empty() ? kHostIsX86 : arch == "x86_64" || arch == "i686";
  const bool has_isa =
      machine.empty() || machine == "pc" || machine == "q35" || machine.starts_with("pc-");
  const bool has_device = root.select_node(
      "devices/panic | *[local-name()='commandline']/*[contains(@value,'pvpanic')]");
  if (!x86 || !has_isa || has_device) return;
  pugi::xml_node devices = root.child("devices");
  if (!devices) devices = root.append_child("devices");
  devices.append_child("panic").append_attribute("model") = "isa";
}

}  // namespace clusterd::domain
