#include "clusterd/model/cluster/watchdog_timing.h"

#include <algorithm>

#include "clusterd/model/limits.h"
#include "clusterd/notices/watchdog.h"

namespace clusterd {
namespace {

using std::chrono::seconds;
using Tenths = std::chrono::duration<std::int64_t, std::deci>;

constexpr std::int64_t kPings = 10;         // per lease
constexpr std::int64_t kDriftPerMille = 1;  // the assumed maximum for any clock
constexpr Duration kMargin{1000};
constexpr Duration kBusy{500};  // how long an fsync of the log may delay a reply to a ping
// An acknowledgement through the storage takes three polls of one second. This allows twice that.
constexpr Duration kStorageRoundTrip{6000};

}  // namespace

Duration hardware_timeout(const WatchdogSettings& settings) {
  if (settings.timeout) return std::chrono::ceil<seconds>(*settings.timeout);
  return std::max(std::chrono::ceil<seconds>(settings.lease / 4), seconds(2));
}

Duration latest_reset(const WatchdogSettings& settings) {
  return settings.lease + 2 * hardware_timeout(settings);
}

Duration software_reset_delay(Duration timeout) {
  return 3 * timeout;
}

Duration ping_interval(Duration lease) {
  return std::max(lease / kPings, Duration(1));
}

// The result is rounded up to 0.1 s, so that the printed value is also safe.
Duration shortest_wait(Duration lease, Duration timeout) {
  const Duration nominal = std::clamp(lease, Duration(0), limits::kDuration) +
                           4 * std::clamp(timeout, Duration(0), limits::kDuration);
  const Duration drifted = nominal * (1000 + 2 * kDriftPerMille) / 1000;
  return std::chrono::ceil<Tenths>(drifted + Duration(1)) + kMargin;
}

Notice wait_formula(Duration lease, Duration timeout) {
  return notice::watchdog_wait_formula(lease, timeout, kMargin, shortest_wait(lease, timeout));
}

Duration shortest_lease(Duration ring) {
  return std::chrono::ceil<Tenths>((ring + kBusy + kMargin) * kPings / (kPings - 2));
}

Notice lease_formula(Duration ring) {
  return notice::watchdog_lease_formula(ring, kBusy, kMargin, shortest_lease(ring));
}

// The lease may run from the ping before the last one, which leaves one interval less.
Duration storage_delay(Duration interval, Duration ring) {
  const Duration spare = (kPings - 1) * interval - kStorageRoundTrip;
  return std::max(std::min(interval + ring + kBusy, spare), Duration(0));
}

}  // namespace clusterd
