#include "clusterd/model/cluster/fence_timing.h"

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string_view>
#include <system_error>

#include "clusterd/base/time.h"
#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/fence_option.h"
#include "clusterd/model/config/fence_target.h"
#include "clusterd/model/outcome.h"

namespace clusterd {
namespace {

// An agent reads the status, sends the command, and reads the status again.
constexpr int kRequestsPerSwitch = 3;
// A device may be this many times slower than in its last check.
constexpr int kSlowdown = 2;
// Covers the default `power_wait` of the agents for BMCs and PDUs.
constexpr Duration kDefaultPowerWait{5000};

std::optional<Duration> seconds_of(const FenceDevice& device, std::string_view option) {
  for (const auto& [name, text] : device.options) {
    if (canonical_option_name(name) != option) continue;
    std::uint16_t value = 0;
    if (std::from_chars(text.data(), text.data() + text.size(), value).ec == std::errc()) {
      return std::chrono::seconds(value);
    }
  }
  return std::nullopt;
}

// The agent waits after each plug of a list.
Duration waits(const FenceDevice& device, Duration default_power_wait) {
  Duration::rep plugs = 1;
  for (const auto& [name, text] : device.options) {
    if (name == "plug" || name == "port") plugs += std::ranges::count(text, ',');
  }
  return seconds_of(device, "delay").value_or(Duration(0)) +
         seconds_of(device, "power_wait").value_or(default_power_wait) * plugs;
}

}  // namespace

Duration query_time(const DeviceStatus& known) {
  return known.access.query > Duration(0) ? known.access.query : known.query_duration;
}

DeviceAccess planned_access(const FenceDevice& device, const DeviceStatus* known,
                            std::uint32_t failures) {
  // A firmware update may have removed the cipher suite, so ipmitool chooses in some attempts.
  constexpr std::uint32_t kAttemptsPerChoice = 3;
  if (known == nullptr) return {.query = device.timeout};
  DeviceAccess access = known->access;
  access.query = query_time(*known);
  const bool drops_cipher = access.cipher != 0 && (failures + 1) % kAttemptsPerChoice == 0;
  if (drops_cipher) access.cipher = 0;
  // A device that responds but has not switched may have become slower than it was measured.
  if (drops_cipher || known->failed_fence == Power::on || access.query == Duration(0)) {
    access.query = device.timeout;
  }
  return access;
}

// Only a declared `power_timeout` counts. Its default would add 20 s for every device that hangs,
// and the command has been sent by then, so a later query still finds its effect.
Duration switch_limit(const FenceDevice& device, Duration query) {
  if (query == Duration(0)) return device.timeout;
  const Duration request = std::min(query * kSlowdown, device.timeout);
  return std::max(device.timeout, request * kRequestsPerSwitch + waits(device, kDefaultPowerWait) +
                                      seconds_of(device, "power_timeout").value_or(Duration(0)));
}

Duration expected_waits(const FenceDevice& device) {
  constexpr Duration kIpmiPowerWait{2000};
  const bool is_ipmi = bmc_protocol(device.agent) == BmcProtocol::ipmi;
  return waits(device, is_ipmi ? kIpmiPowerWait : Duration(0));
}

}  // namespace clusterd
