// What each node observes of the real calendar: its wall clock, and the certificates that are about
// to expire. Timeouts use the cluster time (R15), and never these values.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"

namespace clusterd {

inline constexpr std::size_t kMaxExpiringCertificates = 64;

// Maps the path of a certificate to its expiry, which is nullopt if it cannot be read.
using ExpiringCertificates = std::map<std::string, std::optional<ClusterTime>>;

// Event: the wall clock showed `wall` at the monotonic time `at`.
struct WallClockRead {
  ClusterTime wall;
  Instant at;

  // Returns the wall-clock time at `now`, if the clock has not been set in between.
  [[nodiscard]] ClusterTime wall_at(Instant now) const { return wall + (now - at); }
  // Returns whether there is no `earlier` reading, or the clock has moved against it by over 1 s.
  [[nodiscard]] bool differs_from(const std::optional<WallClockRead>& earlier) const {
    return !earlier || std::chrono::abs(wall - earlier->wall_at(at)) > Duration(1000);
  }

  CLUSTERD_FIELDS(s.wall, s.at);
};

// Event: all certificates of this node that need an operator.
struct CertificatesRead {
  ExpiringCertificates expiring;

  CLUSTERD_FIELDS(s.expiring);
};

// Log entry, which is also kept in NodeChecks. A node whose clock agrees with the cluster time, and
// whose certificates are valid for long, never sends it.
struct ReportCalendar {
  std::int64_t clock_offset_ms = 0;  // the wall clock minus the cluster time
  ExpiringCertificates expiring;

  CLUSTERD_FIELDS(s.clock_offset_ms, s.expiring);
  friend bool operator==(const ReportCalendar&, const ReportCalendar&) = default;
};

}  // namespace clusterd
