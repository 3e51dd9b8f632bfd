// The limits on concurrent jobs (J1). The planner and `apply` use the same checks.
//
// A job takes a slot on its node, and one in each of its repositories. A restore is urgent, so only
// other restores count against it, and an instant restore takes no slot at all. A copy runs at the
// speed of its target, so on its node and in its source it counts only against other copies. A scan
// must detect a loss in time, so it counts only against other scans.
//
// An automatic test needs a free slot to begin, but then delays only exclusive jobs. A node runs
// one of them, and a repository half as many as it has slots.
//
// The jobs of a node also share `backup_memory_per_node`, unless one needs more by itself. Again,
// only other restores count against a restore. Scans and instant restores do not count.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "clusterd/model/state.h"

namespace clusterd {

class Slots {
 public:
  // Counts the running jobs. The state must outlive this object.
  explicit Slots(const ClusterState& state);

  // Returns why the task's repositories cannot take it now, or nullopt.
  [[nodiscard]] std::optional<Notice> repository_blocker(const BackupTask& task) const;
  [[nodiscard]] bool has_room(const BackupTask& task, NodeId node) const;
  // Returns whether the memory limit alone would admit the task.
  [[nodiscard]] bool has_memory(const BackupTask& task, NodeId node) const;
  // Counts a job that begins.
  void take(const BackupTask& task, NodeId node);

  // These keep room for a job that has to wait, so that later jobs cannot starve it.
  // Admits no further job to the repository, except for restores. While copies from it or
  // automatic tests are still running, this holds back only further ones of these.
  void drain(const std::string& repository);
  // Keeps a slot of the task's repository for the next job on a busy node, unless a job on that
  // node is going to free one. A copy needs no such slot.
  void keep_for(NodeId node, const BackupTask& task);
  // Admits no further job that needs memory to the node, except for restores.
  void keep_memory(NodeId node);

 private:
  struct Use {
    std::uint32_t jobs = 0;
    std::uint32_t restores = 0;
    std::uint32_t copies = 0;     // on a node or from a repository; they are not among `jobs`
    std::uint32_t scans = 0;      // nor are these
    std::uint32_t snapshots = 0;  // nor these, which include reverts
    std::uint32_t tests = 0;      // nor the automatic ones, whose memory is not counted either
    std::uint64_t memory = 0;     // bytes, on a node
    std::uint64_t restore_memory = 0;
    bool memory_kept = false;
    bool exclusive = false;
    bool draining = false;
  };
  [[nodiscard]] bool has_room(const Use& use, const BackupTask& task, std::uint32_t limit,
                              bool is_target = false) const;

  const ClusterState& state_;
  std::map<NodeId, Use> nodes_;
  std::map<std::string, Use> repositories_;
  std::set<std::pair<NodeId, std::string>> pairs_;  // that have a job or a kept slot
};

}  // namespace clusterd
