// The process that checks resources for the daemon (checker_process.h).
#pragma once

#include <string>

namespace clusterd::readiness {

// The daemon runs its own program with this option, libvirt's URI, and kHostMounts if it is in the
// mount namespace of a systemd service.
inline constexpr const char* kServiceOption = "--check-resources";
inline constexpr const char* kHostMounts = "--host-mounts";

// Reads CheckResources packets from the socket on standard input, and writes ResourcesChecked
// packets to it. Ends the process when the daemon closes the socket, even if a check hangs.
[[noreturn]] void run_check_service(const std::string& libvirt_uri, bool enter_host_mounts);

}  // namespace clusterd::readiness
