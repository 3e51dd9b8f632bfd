// Reads the power supplies, fans and temperatures of a BMC, and its identity, with ipmitool.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/os/child_process.h"
#include "fencing/agent/agent_call.h"

namespace clusterd::agent {

// Maps the name of each readable sensor to the description of its fault, or to nullopt if it has
// none. Sensors with the same name count as one.
using SensorReadings = std::map<std::string, std::optional<std::string>>;

// Parses the output of `ipmitool sdr type`. Lines that describe no sensor are ignored.
[[nodiscard]] SensorReadings parse_sensors(std::string_view output);

// Returns the first IPMI device in the fencing levels of `node`, or nullopt if there is none.
[[nodiscard]] std::optional<FenceDevice> ipmi_device_of(const Configuration& config,
                                                        const std::string& node);

// Reads the BMC that `device` addresses, in one session, or this host's in-band interface if
// `device` is nullopt. Blocks for up to `timeout` and a few seconds. Fails if the device is
// invalid, if ipmitool fails, or if no sensor is readable; the error contains no secret.
// `search_path` is that of prepare_call().
[[nodiscard]] Result<SensorReadings> read_sensors(const std::optional<FenceDevice>& device,
                                                  const std::string& search_path, Duration timeout);

// Returns the request that prints the 16 bytes with which the BMC identifies its host. It logs in
// like `call` of the IPMI agent `agent`, with the password in the environment. Fails for options
// that only the agent supports.
[[nodiscard]] Result<SpawnRequest> guid_query(const AgentCall& call, const std::string& agent,
                                              const std::string& search_path);

}  // namespace clusterd::agent
