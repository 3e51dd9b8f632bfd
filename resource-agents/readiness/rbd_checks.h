// RbdChecks remembers whether RBD images could be opened, and decides when to open them again.
// A login to Ceph takes 0.15 s of processor time, so one login serves all images that have the same
// credentials, and its results are kept for much longer than those of other checks.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

#include "clusterd/model/vm/readiness.h"

namespace clusterd::readiness {

inline constexpr Duration kRbdCheckInterval{15 * 60 * 1000};

[[nodiscard]] bool is_rbd_disk(const Need& need);

// Any thread may call the functions. Only check() blocks.
class RbdChecks {
 public:
  // Returns one result for each disk. There is at least one, and all have the same credentials.
  // It first writes the use records, which are given by the keys of some of the disks.
  using Open = std::function<std::vector<ResourceResult>(const std::vector<Need>&,
                                                         const std::map<Digest, UseRecord>&)>;

  explicit RbdChecks(Open open) : open_(std::move(open)) {}

  // Adds and removes disks. The earlier result of a requested disk is discarded.
  void request(const CheckResources& request);
  // Discards the results of all disks that `selected` returns true for.
  void discard(const std::function<bool(const Need&)>& selected);
  // Returns the result for a disk, and opens its image first if no recent result exists.
  [[nodiscard]] ResourceResult check(const Need& disk, Instant now);

 private:
  struct Entry {
    Need disk;
    std::uint64_t version = 0;  // changes when a running check becomes outdated
    std::optional<ResourceResult> result{};
    Instant checked_at{};
  };

  [[nodiscard]] Duration interval() const;

  const Open open_;
  std::mutex mutex_;
  std::map<Digest, Entry> entries_;
  std::map<Digest, UseRecord> records_;  // to be written before the next check
  std::uint64_t versions_ = 0;
  std::optional<Duration> interval_;  // of the present disks; nullopt until it is computed
};

}  // namespace clusterd::readiness
