// Lets a fence agent reach a device by its host name without a name server. The agent keeps the
// name, which TLS and SSH verify, and finds the addresses in a private copy of /etc/hosts.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/config/declarations.h"
#include "fencing/agent/agent_process.h"

namespace clusterd::agent {

// Returns the host name that the device's agent would look up, or an empty string if the device is
// declared by address or names no host.
[[nodiscard]] std::string host_name_of(const FenceDevice& device);

// Starts a program that prints the addresses of `name`. Unlike a call of the resolver, it can be
// killed.
[[nodiscard]] Result<AgentProcess> spawn_lookup(const std::string& name);

// Returns the distinct addresses in the output of that program, at most kMaxDeviceAddresses.
[[nodiscard]] std::vector<std::string> parse_host_addresses(std::string_view output);

// Calls `start` in a mount namespace in which `name` has these addresses. The programs that it
// starts stay in that namespace. Needs root. After an error, `start` has not been called.
[[nodiscard]] Status with_pinned_host(const std::string& name,
                                      const std::vector<std::string>& addresses,
                                      const std::function<void()>& start);

}  // namespace clusterd::agent
