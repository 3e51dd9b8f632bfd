// Generates the domain XML of a VM that is declared in YAML alone
// (docs/design/configuration.md#generated-xml).
//
// The result is the hardware that guests see, so it must not change between releases for the same
// input. Better defaults need a new hardware version. Every device has a fixed address, which
// depends only on its name and its bus.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/config/declarations.h"

namespace clusterd::domain {

inline constexpr const char* kDefaultMachine = "pc-q35-7.2";  // the newest of Debian 12
inline constexpr std::size_t kGeneratedDisks = 16;            // vda to vdp
inline constexpr std::size_t kGeneratedNetworks = 8;          // eth0 to eth7
inline constexpr std::uint32_t kGeneratedVcpus = 255;         // more would need an IOMMU
inline constexpr const char* kBootCdrom = "cdrom";            // the first ISO, in VmHardware::boot

// Return the position of a disk such as "vdb", or of an interface such as "eth1", from 0. Return
// nullopt for any other name.
[[nodiscard]] std::optional<std::size_t> disk_position(const std::string& target);
[[nodiscard]] std::optional<std::size_t> network_position(const std::string& name);

// Returns the MAC address of an interface: the declared one, or else one that is derived from the
// UUID of the VM and from `name`.
[[nodiscard]] std::string mac_address(const VmHardware& hardware, const std::string& name);

// Returns the number of vCPUs up to which a VM that starts with `vcpus` can grow.
[[nodiscard]] std::uint32_t vcpu_limit(const VmHardware& hardware, std::uint32_t vcpus);

// Returns the names that VmHardware::boot may contain.
[[nodiscard]] std::vector<std::string> boot_devices(const VmHardware& hardware);

// Removes the devices that the VM lacks from its boot order.
void drop_missing_boot_devices(VmHardware& hardware);

// Returns the XML. `virt_type` is kvm or qemu. Preconditions: `hardware` is as it is stored, with
// valid names, and `config` has its storage, LUNs and mirrors.
[[nodiscard]] std::string generate_domain(const std::string& name, const VmHardware& hardware,
                                          Resources size, const std::string& virt_type,
                                          const Configuration& config);

// Returns a <domain> that has nothing but the volume, as its disk vda. `mirror_device` is used only
// for mirrors. Precondition: a LUN is one of the pool.
[[nodiscard]] std::string domain_with_volume(const StoragePool& pool, const std::string& volume,
                                             const std::string& mirror_device);

}  // namespace clusterd::domain
