// What must be equal for a running device to be the declared one. libvirt adds defaults and
// addresses to every device, so the XML itself cannot be compared.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/fields.h"
#include "clusterd/base/shared_map.h"

namespace clusterd {

// The pseudo-device for the number of online vCPUs.
inline constexpr const char* kVcpuKey = "vcpu";
// The pseudo-device for the NUMA cells and the memory modules that clusterd has added to them.
inline constexpr const char* kMemoryKey = "memory";
// These name changes that are not devices: "size/vda" is the size of a disk, and "domain" is the
// part of the XML that belongs to no signature.
inline constexpr std::string_view kDiskSizeKey = "size/";
inline constexpr const char* kDomainKey = "domain";

// What clusterd may do with a device while the guest runs.
enum class Hotplug : std::uint8_t {
  none,
  medium,  // change the medium of the drive
  attach,  // attach it, but never detach it, because it may be the guest's system disk
  full,    // attach and detach it
};
constexpr Hotplug enum_last(Hotplug) {
  return Hotplug::full;
}

struct DeviceSignature {
  std::string source;  // such as the identity of a disk, or the bridge of an interface
  // Properties for which libvirt supplies a value if the XML has none, such as a backing chain.
  std::map<std::string, std::string> details{};
  bool written = false;      // `source` is a disk that the guest writes
  bool optional = false;     // libvirt omits the device or its source if the host lacks it
  std::uint64_t memory = 0;  // the bytes that the device adds to the guest's memory
  std::uint32_t vcpus = 0;   // the number of online vCPUs, for the pseudo-device `vcpu`
  Hotplug hotplug = Hotplug::none;
  // For a pseudo-device: the range of `memory` or `vcpus` that needs no restart.
  std::uint64_t minimum = 0;
  std::uint64_t maximum = 0;

  CLUSTERD_FIELDS(s.source, s.details, s.written, s.optional, s.memory, s.vcpus, s.hotplug,
                  s.minimum, s.maximum);
  friend bool operator==(const DeviceSignature&, const DeviceSignature&) = default;
};

// Returns true if both have the same source and agree on every detail that both give.
[[nodiscard]] bool is_same_device(const DeviceSignature& a, const DeviceSignature& b);
// Like the above. A null pointer is a missing device, which equals only another missing one.
[[nodiscard]] bool is_same_device(const DeviceSignature* a, const DeviceSignature* b);
[[nodiscard]] inline const DeviceSignature* device_or_null(
    const std::optional<DeviceSignature>& device) {
  return device ? &*device : nullptr;
}

// The devices of a domain that can change while it runs. A device that has an entry in Devices has
// the same key here. Others are numbered, such as rng/0.
using Signatures = SharedMap<std::string, DeviceSignature>;

// Returns nullptr if there is no such device.
[[nodiscard]] const DeviceSignature* find_device(const Signatures& devices, const std::string& key);

}  // namespace clusterd
