// CopyService runs in clusterd-heartbeat. It copies each change of a firmware file that the daemon
// has listed to the heartbeat storages of this node and to the other nodes (R32). It needs neither
// the daemon nor quorum. Its threads may block on a storage, so it is never destroyed.
#pragma once

#include <atomic>
#include <chrono>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>

#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "clusterd/os/directory_watcher.h"
#include "fencing/storage/heartbeat_protocol.h"
#include "resource-agents/firmware_copies/copy_queue.h"
#include "resource-agents/libvirt/firmware/firmware_copy.h"

namespace clusterd::firmware_copies {

// The time from a change to its copy. Firmware changes a variable with many small writes.
inline constexpr std::chrono::milliseconds kCopyDelay{50};

class CopyService {
 public:
  // `state_dir` is the daemon's, and `socket` that of clusterd-heartbeat. Problems go to the
  // standard error.
  CopyService(std::string state_dir, std::string socket);

  // Returns whether a change that is older than kCopyDelay is still on its way to a place that
  // works. Thread-safe.
  [[nodiscard]] bool is_busy();

 private:
  using Copy = libvirt::firmware::Copy;
  using FollowedVm = libvirt::firmware::FollowedVm;

  // These run on the watcher's thread.
  void on_change(const std::string& directory, const std::set<std::string>& names);
  void read_followed(std::set<std::string> names);
  void follow(VmId vm, const FollowedVm& followed);
  void copy_file(VmId vm, const FollowedVm& followed, const libvirt::firmware::FollowedFile& file,
                 bool has_changed);
  void read_storages();

  // Requires the mutex.
  void offer_uncaptured(CopyQueue& queue) const;

  const std::string state_dir_;
  const std::string socket_;
  std::map<VmId, FollowedVm> followed_;
  std::set<std::string> directories_;                 // of the files in `followed_`
  std::map<FirmwareLocation, std::string> problems_;  // the last one of each file
  storage::HeartbeatRequest request_;
  std::atomic<bool> is_reading_ = false;
  CopyQueue peers_;
  std::mutex mutex_;                                            // guards the next two
  std::map<std::string, std::shared_ptr<CopyQueue>> storages_;  // by path
  std::map<FirmwareLocation, Copy> uncaptured_;  // newer than the daemon's last capture
  DirectoryWatcher watcher_;                     // last, because its thread uses the other members
};

}  // namespace clusterd::firmware_copies
