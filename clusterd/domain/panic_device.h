// The device through which a guest's kernel reports a panic to QEMU.
// Source: https://libvirt.org/formatdomain.html#panic-device
#pragma once

#include <pugixml.hpp>

namespace clusterd::domain {

// Adds <panic model='isa'/> to the <domain> `root`, unless it has a panic device, or is not an x86
// machine of the types pc and q35, which always have an ISA bus. The device takes no PCI address,
// so the addresses of the other devices stay the same. Cannot fail.
void add_panic_device(pugi::xml_node root);

}  // namespace clusterd::domain
