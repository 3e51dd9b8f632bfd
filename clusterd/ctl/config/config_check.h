// `clusterctl config check`, which validates configuration files without a daemon.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/ctl/core/command.h"
#include "clusterd/model/config/check.h"

namespace clusterd::ctl {

// Returns the XML of the libvirt network with this name, or nullopt if it is unknown.
using NetworkXml = std::function<std::optional<std::string>(const std::string& network)>;

// Returns a warning for each interface that is behind the NAT of its host: one of the type `user`,
// on a libvirt network that forwards by NAT, or on a bridge that libvirt has named (virbr0).
// Without its XML, only the network `default` is assumed to use NAT. Asks for each network at most
// once.
[[nodiscard]] std::vector<Finding> check_nat_networks(const Declarations& declared,
                                                      const NetworkXml& network_xml = {});

// Returns the subcommand of `config`. It exits with 1 if the files have an error.
[[nodiscard]] Command config_check_command();

}  // namespace clusterd::ctl
