// Reads the host facts that placement needs from libvirt's capability XML.
//
// `virsh capabilities` lists the machine types, and `virsh domcapabilities` the usable CPU models.
// Both depend on the domain type (kvm or qemu), because emulation supports other CPUs than KVM.
#pragma once

#include <set>
#include <string>

#include "clusterd/model/vm/inventory.h"

namespace clusterd::libvirt {

// Adds the machine types and aliases for `facts.virt_type`, of all architectures, and sets the CPU
// signature, address bits, vendor and model. read_domain_capabilities() may refine the last two.
// Missing elements and invalid XML leave the facts unchanged.
void read_capabilities(const std::string& xml, HostFacts& facts);

// Sets the CPU model that host-model resolves to, a digest of its features, and the models that are
// usable in custom mode. Missing elements, invalid XML and XML for another domain type than
// `facts.virt_type` leave the facts unchanged.
void read_domain_capabilities(const std::string& xml, HostFacts& facts);

// Returns the argument of virConnectBaselineCPU that expands the model on which host-model is
// based, given `virsh domcapabilities`. It is empty if there is no such model of x86.
[[nodiscard]] std::string base_model_query(const std::string& xml);

// Returns all features of host-model, given `virsh domcapabilities` and the expanded base model.
// Versions of libvirt choose different base models for one processor, but agree on this result.
// It is empty if either XML is invalid.
[[nodiscard]] std::set<std::string> host_model_features(const std::string& xml,
                                                        const std::string& base_model);

}  // namespace clusterd::libvirt
