// Lists the ports that the services of a node use, so that they can be reserved for root.
#pragma once

#include <string>

#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/base/result.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/os/port_reservation.h"

namespace clusterd::node_daemon {

// Both omit the ports of a feature that is not in use, which another program may have. Neither can
// fail.
[[nodiscard]] ReservedPorts local_ports(const config::NodeSettings& settings,
                                        const corosync::SatelliteSection& satellites);
// Returns the ports that the node named `node` uses only because of the cluster's configuration.
[[nodiscard]] ReservedPorts declared_ports(const config::NodeSettings& settings,
                                           const Configuration& config, const std::string& node);

// Returns a line for each port, such as "udp 5404 *" or "tcp 9466 ::1".
[[nodiscard]] std::string format_ports(const ReservedPorts& ports);
// Reverses format_ports(). Fails with the number of the first invalid line.
[[nodiscard]] Result<ReservedPorts> parse_ports(const std::string& text);

}  // namespace clusterd::node_daemon
