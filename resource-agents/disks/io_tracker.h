// IoTracker decides from samples whether the I/O of one disk fails or hangs. Pure.
//
// QEMU counts a request only when it completes, so its statistics cannot distinguish a hung guest
// from an idle one. The virtio queues can: they show the requests that QEMU has accepted.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "clusterd/base/time.h"
#include "clusterd/model/vm/disks.h"

namespace clusterd::disks {

struct VirtioQueue {
  std::uint64_t in_flight = 0;
  std::uint64_t completed = 0;  // modulo 65536
};

// A queue hangs if it has had requests in flight for this long without completing one.
inline constexpr Duration kHungAfter{10000};

class IoTracker {
 public:
  explicit IoTracker(DiskIo known = DiskIo::ok)
      : failing_(known == DiskIo::failing), hung_(known == DiskIo::hung) {}

  // Records that QEMU has returned an error to the guest.
  void record_error() { failing_ = recent_error_ = true; }
  // Returns true if no write has succeeded since the last sample, or if the disk was hung. The next
  // sample should then include the queues.
  [[nodiscard]] bool needs_queues(std::uint64_t writes) const { return hung_ || writes_ == writes; }
  // Records the number of successful writes. `queues` is empty if they were not read.
  void record_sample(Instant now, std::uint64_t writes, const std::vector<VirtioQueue>& queues);

  [[nodiscard]] DiskIo status() const;
  // Returns true if requests were in flight at the last sample, so that another one is due soon.
  [[nodiscard]] bool is_suspect() const;

 private:
  struct Waiting {
    std::uint64_t completed = 0;
    Instant since;
  };

  bool failing_;
  bool hung_;
  bool recent_error_ = false;  // since the last sample
  std::optional<std::uint64_t> writes_;
  std::vector<std::optional<Waiting>> waiting_;  // for each queue
};

}  // namespace clusterd::disks
