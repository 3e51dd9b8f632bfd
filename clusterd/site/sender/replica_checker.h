// ReplicaChecker: selects the slices that a DeltaSender compares with the replica; see
// clusterd/model/data/replica_check.h.
//
// The receiver hashes a slice between two cycles. The next cycle compares it only if the hashes
// have arrived by then, so a slow receiver delays the check and no recovery point.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/delta/pack_request.h"

namespace clusterd::site {

struct CheckOptions {
  Duration period{0};      // the plan's `compare_every`; 0: nothing is checked
  Duration slice_time{0};  // for which each site may read one slice
};

[[nodiscard]] std::uint64_t total_blocks(const DiskSizes& sizes);

class ReplicaChecker {
 public:
  explicit ReplicaChecker(CheckOptions options) : options_(options) {}

  // Returns the time until the next slice is due, which may be negative, or nullopt if none will
  // be.
  [[nodiscard]] std::optional<Duration> due_in(const ReplicaStatus& replica, ClusterTime now) const;
  // Returns the request for the hashes of the slice that is due, if any. An unanswered one is
  // repeated while it fits the replica. A new one gets the name `id`.
  [[nodiscard]] std::optional<QueryHashes> query(const ReplicaStatus& replica, ClusterTime now,
                                                 const std::string& id);
  // Takes the reply to the last query, which has passed the sender's checks.
  void answer(DataReply reply);
  // Returns the answered slice, once, and only if the replica has not changed since the query.
  [[nodiscard]] std::optional<CheckedSlice> take(const ReplicaStatus& replica);

 private:
  struct Asked {
    std::string base;
    ReplicaCheck check;
    std::uint32_t disk = 0;
    QueryHashes query;
    std::optional<HashPage> page{};
  };

  [[nodiscard]] bool fits(const ReplicaStatus& replica) const;

  const CheckOptions options_;
  std::optional<Asked> asked_;
};

}  // namespace clusterd::site
