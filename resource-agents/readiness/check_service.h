// The process that checks resources for the daemon (checker_process.h).
#pragma once

#include <cstdint>
#include <string>

namespace clusterd::readiness {

// The daemon runs its own program with this option, libvirt's URI, `min_free`, and kHostMounts if
// it is in the mount namespace of a systemd service.
inline constexpr const char* kServiceOption = "--check-resources";
inline constexpr const char* kHostMounts = "--host-mounts";

// Reads CheckResources packets from the socket on standard input, and writes ResourcesChecked
// packets to it. Ends the process when the daemon closes the socket, even if a check hangs.
// A disk's file system with fewer than `min_free` bytes has a shortage; 0 selects the default.
[[noreturn]] void run_check_service(const std::string& libvirt_uri, std::uint64_t min_free,
                                    bool enter_host_mounts);

}  // namespace clusterd::readiness
