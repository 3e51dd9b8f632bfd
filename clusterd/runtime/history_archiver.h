// HistoryArchiver selects the events of the replicated history that this node writes to its
// archive.
//
// The newest events are left out, because another node's state may still replace them after a
// partition. The archive therefore rarely needs correcting, and a failover does not wait for it.
#pragma once

#include <vector>

#include "clusterd/model/api/history_line.h"
#include "clusterd/model/state.h"

namespace clusterd {

class HistoryArchiver {
 public:
  static constexpr std::uint64_t kUnsettled = kHistoryLimit / 2;  // newest events that are left out
  static constexpr std::uint64_t kBatch = 200;                    // events per write

  // `last` is the sequence number of the newest archived event, or 0 if there is none.
  explicit HistoryArchiver(std::uint64_t last) : last_(last) {}

  // Returns the next events to archive, oldest first, or nothing until a full batch is old enough.
  [[nodiscard]] std::vector<HistoryLine> next_batch(const ClusterState& state);

 private:
  std::uint64_t last_;
};

}  // namespace clusterd
