// SplitRank keeps the file that the heuristic of a quorum device tests when the ring splits
// (docs/design/fencing.md#two-hosts). While the file exists, the device favors the other node.
#pragma once

#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/model/state.h"

namespace clusterd::node_daemon {

class SplitRank {
 public:
  explicit SplitRank(const std::string& run_dir);

  // The node yields to the only current copy of a mirror (R19), and while it has left the ring
  // (R37). Fails once for each change that cannot be written.
  [[nodiscard]] Status publish(const ClusterState& state, NodeId self, bool has_left_ring);

 private:
  std::string path_;
  std::optional<bool> yields_;  // as last published; an earlier daemon may have left the file
};

}  // namespace clusterd::node_daemon
