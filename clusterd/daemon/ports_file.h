// The file in which the daemon lists its ports for clusterd-ports.service. That service runs before
// any user can log in, and therefore long before the daemon knows the configuration.
#pragma once

#include <string>

#include "clusterd/base/result.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/os/port_reservation.h"

namespace clusterd::node_daemon {

// Stores `declared` and the local ports of `settings`, and has systemd run the service again if it
// manages this host. Blocks. Fails if a file cannot be read or written, or systemctl fails.
[[nodiscard]] Status publish_ports(const config::NodeSettings& settings, ReservedPorts declared);

// The work of the service: reserves the stored ports, and the local ones of the settings in
// `settings_file`. If one of its sources is invalid, it reserves the ports of the others and fails.
[[nodiscard]] Status reserve_node_ports(const std::string& settings_file);

}  // namespace clusterd::node_daemon
