// Detects whether this host is itself a virtual machine.
#pragma once

namespace clusterd::host {

// Returns true if the CPU has the `hypervisor` flag (Intel SDM, CPUID leaf 1) or the device tree
// has a node of that name. Returns false if neither can be read.
[[nodiscard]] bool is_virtual_machine();

// Why the watchdog of such a host cannot be trusted for self-fencing.
inline constexpr const char* kVirtualWatchdog =
    "this host is a virtual machine, and pausing it also pauses its watchdog";

}  // namespace clusterd::host
