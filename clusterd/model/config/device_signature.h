// What must be equal for a running device to be the declared one. libvirt adds defaults and
// addresses to every device, so the XML itself cannot be compared.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "clusterd/base/shared_map.h"

namespace clusterd {

struct DeviceSignature {
  std::string source;  // such as the identity of a disk, or the bridge of an interface
  // Properties for which libvirt supplies a value if the XML has none, such as a backing chain.
  std::map<std::string, std::string> details{};
  bool written = false;      // `source` is a disk that the guest writes
  bool optional = false;     // libvirt omits the device or its source if the host lacks it
  std::uint64_t memory = 0;  // the bytes that the device adds to the guest's memory
  std::uint32_t vcpus = 0;   // the number of online vCPUs, for the pseudo-device `vcpu`

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.source, s.details, s.written, s.optional, s.memory, s.vcpus);
  }
  friend bool operator==(const DeviceSignature&, const DeviceSignature&) = default;
};

// The devices of a domain that can change while it runs. A device that has an entry in Devices has
// the same key here. Others are numbered, such as rng/0.
using Signatures = SharedMap<std::string, DeviceSignature>;

}  // namespace clusterd
