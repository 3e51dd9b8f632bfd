#include "clusterd/daemon/monitors/split_rank.h"

#include <unistd.h>

#include <cerrno>
#include <utility>

#include "clusterd/adapters/corosync/corosync_settings.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/os/file.h"

namespace clusterd::node_daemon {

SplitRank::SplitRank(const std::string& run_dir) : path_(run_dir + "/" + corosync::kYieldFile) {}

Status SplitRank::publish(const ClusterState& state, NodeId self, bool has_left_ring) {
  const bool yields = has_left_ring || yields_split(state, self);
  if (std::exchange(yields_, yields) == yields) return ok_status();
  if (yields) return publish_file(path_, path_ + ".new", "");
  if (::unlink(path_.c_str()) == 0 || errno == ENOENT) return ok_status();
  return Error{"cannot remove " + path_};
}

}  // namespace clusterd::node_daemon
