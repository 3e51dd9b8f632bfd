// The state of the local corosync-qdevice daemon.
#pragma once

#include <optional>
#include <string>

namespace clusterd::corosync {

// The default of local_socket_file in corosync-qdevice(8). Only root can write to its directory.
inline constexpr const char* kQdeviceSocket = "/run/corosync-qdevice/corosync-qdevice.sock";

// Returns whether corosync-qdevice is connected to its server, or nullopt if it does not report
// that. Corosync's votes do not show it: with lms and wait_for_all, a disconnected device keeps
// voting until a node is lost. Sends the same request as `corosync-qdevice-tool -s`. Blocks for up
// to a second on each socket call, so the daemon calls it on a worker.
[[nodiscard]] std::optional<bool> qdevice_connected(const std::string& socket = kQdeviceSocket);

}  // namespace clusterd::corosync
