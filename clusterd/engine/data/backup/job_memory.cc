#include "clusterd/engine/data/backup/job_memory.h"

#include <algorithm>

#include "clusterd/model/limits.h"

namespace clusterd {
namespace {

// In bytes. tests/bench/production/large_index.py compares these with restic 0.14 and 0.18.
constexpr std::uint64_t kJobBaseMemory = 128 << 20;
constexpr std::uint64_t kMemoryPerBlob = 250;
constexpr std::uint64_t kPruneMemoryPerBlob = 900;  // it also builds a new index

}  // namespace

std::uint64_t job_memory(const ClusterState& state, const BackupTask& task) {
  using enum BackupJobKind;
  if (task.kind == scan || task.kind == delete_point) return kJobBaseMemory;
  std::uint64_t blobs = 0;
  for (const std::string* name : {&task.repository, &task.copy_to}) {
    const auto record = state.backups.repositories.find(*name);
    if (record == state.backups.repositories.end()) continue;
    blobs += std::min(record->second.blobs, limits::kMemory);  // the product must not overflow
  }
  return kJobBaseMemory + blobs * (task.kind == prune ? kPruneMemoryPerBlob : kMemoryPerBlob);
}

}  // namespace clusterd
