// Finds the interfaces of a VM that are behind the NAT of their host.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/config/check.h"

namespace clusterd::config {

// Returns whether the libvirt network with this name forwards by NAT, or nullopt if that is
// unknown.
using UsesNat = std::function<std::optional<bool>(const std::string& network)>;

// Returns a warning for each interface of the declared VM `name` that has the type `user`, is on a
// libvirt network that forwards by NAT, or is on a bridge that libvirt has named (virbr0). Of the
// unknown networks, only `default` is assumed to use NAT.
[[nodiscard]] std::vector<Finding> check_nat_networks(const Declarations& declared,
                                                      const std::string& name,
                                                      const UsesNat& uses_nat = {});

}  // namespace clusterd::config
