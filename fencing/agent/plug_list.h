// Reads the output of an agent's `list` action, which has one line per outlet, host or VM
// ("1,Outlet 1"). It distinguishes a plug that does not exist from a device that does not respond.
#pragma once

#include <optional>
#include <string>

#include "fencing/agent/call_runner.h"

namespace clusterd::agent {

// Returns the plug in the device's options, or an empty string unless there is exactly one.
[[nodiscard]] std::string plug_of(const FenceDevice& device);

// Returns whether the agent's metadata offers `list`. Running an unsupported action is unsafe.
[[nodiscard]] bool offers_list(const CallResult& metadata);

// Returns an error such as "pdu-n1: plug 9 does not exist (available: 1, 2, 3)", or nullopt if the
// plug is listed or the list is unusable.
[[nodiscard]] std::optional<std::string> missing_plug(const NamedDevice& device,
                                                      const CallResult& list);

}  // namespace clusterd::agent
