// Checks the needs that the kernel or the network can answer: interfaces, huge pages, host devices,
// CPUs, ports, programs and the servers of network disks. Any thread may call these functions, and
// they may block.
#pragma once

#include <string>
#include <vector>

#include "clusterd/model/vm/readiness.h"

namespace clusterd::readiness {

[[nodiscard]] ResourceResult check_exists(const std::string& path);
// Checks that a bridge or an interface exists, and that its uplink works. A bridge needs no uplink
// unless an earlier call has recorded one in the directory `records`, but the result shows whether
// it has one. `devices` is the kernel's directory of interfaces.
[[nodiscard]] ResourceResult check_interface(const Need& need,
                                             const std::string& devices = "/sys/class/net",
                                             const std::string& records = "/run/clusterd-uplinks");
// Succeeds if one of the interfaces works, or if `names` is empty.
[[nodiscard]] ResourceResult check_any_interface(const std::vector<std::string>& names,
                                                 const std::string& devices = "/sys/class/net");
[[nodiscard]] ResourceResult check_program(const Need& need);
// Reports the free amount. Whether that is enough depends on the VM, and is left to the engine.
[[nodiscard]] ResourceResult check_huge_pages(const Need& need);
[[nodiscard]] ResourceResult check_usb_device(const Need& need);
[[nodiscard]] ResourceResult check_scsi_device(const Need& need);
// Checks a set of CPUs or NUMA nodes against the kernel's list in the file `online`.
[[nodiscard]] ResourceResult check_online(const Need& need, const std::string& online);
[[nodiscard]] ResourceResult check_port(const Need& need);
// Succeeds if one of the servers accepts a connection. It does not log in.
[[nodiscard]] ResourceResult check_network_disk(const Need& need);

}  // namespace clusterd::readiness
