// Reads the host facts that placement needs from libvirt's capability XML.
//
// `virsh capabilities` lists the machine types, and `virsh domcapabilities` the usable CPU models.
// Both depend on the domain type (kvm or qemu), because emulation supports other CPUs than KVM.
#pragma once

#include <string>

#include "clusterd/model/vm/inventory.h"

namespace clusterd::libvirt {

// Adds the machine types and aliases for `facts.virt_type`, of all architectures, and sets the CPU
// vendor and model. read_domain_capabilities() may refine the last two. Missing elements and
// invalid XML leave the facts unchanged.
void read_capabilities(const std::string& xml, HostFacts& facts);

// Sets the CPU model that host-model resolves to, a digest of its features, and the models that are
// usable in custom mode. Missing elements, invalid XML and XML for another domain type than
// `facts.virt_type` leave the facts unchanged.
void read_domain_capabilities(const std::string& xml, HostFacts& facts);

}  // namespace clusterd::libvirt
