// The host devices and fixed ports that only one domain on a host can use at a time. Two VMs that
// need the same one have an implicit anti-affinity (VmRelations::apart).
#pragma once

#include <cstddef>
#include <set>

#include "clusterd/model/config/devices.h"

namespace clusterd {

namespace need_detail {
// host_interface, readable_path: "yes" if only one domain can use it at a time.
inline constexpr const char* kExclusive = "exclusive";
// usb_device: BUS/DEVICE, if the name is VENDOR:PRODUCT and the XML gives both.
inline constexpr const char* kUsbAddress = "usb_address";
}  // namespace need_detail

// The most VMs that may be declared with one exclusive need. Each pair of them is a placement rule.
inline constexpr std::size_t kMaxExclusiveUsers = 256;

// Returns the needs for host devices that are not <shareable/>, and for fixed TCP ports.
[[nodiscard]] std::set<Need> exclusive_needs(const Devices& devices);

// Returns whether two exclusive needs may refer to the same device or port of a host.
[[nodiscard]] bool needs_collide(const Need& a, const Need& b);

}  // namespace clusterd
