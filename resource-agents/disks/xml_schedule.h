// XmlSchedule decides when the disk watcher reads the XML of a domain again. Formatting it is the
// most expensive call of a sample, above all for libvirtd, and it rarely changes.
#pragma once

#include <optional>

#include "clusterd/base/time.h"

namespace clusterd::disks {

class XmlSchedule {
 public:
  // A change that was not announced is found after this time.
  static constexpr Duration kMaxAge{60'000};

  // Records that the XML may differ from the last one, or that reading it has failed.
  void invalidate() { read_at_.reset(); }

  // Returns whether the XML must be read now, and then counts it as read. Call it before reading,
  // so that a change during the call makes the XML due again.
  [[nodiscard]] bool take_due(Instant now) {
    if (read_at_ && now - *read_at_ < kMaxAge) return false;
    read_at_ = now;
    return true;
  }

 private:
  std::optional<Instant> read_at_;
};

}  // namespace clusterd::disks
