// CopyFinder collects, for the daemon, the copies of a firmware file that clusterd-heartbeat has
// made on another node (R32). Thread-safe.
#pragma once

#include <chrono>
#include <future>
#include <map>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/vm/firmware.h"
#include "resource-agents/libvirt/firmware/firmware_copy.h"

namespace clusterd::firmware_copies {

class CopyFinder {
 public:
  // `state_dir` is the daemon's, and `socket` that of clusterd-heartbeat.
  CopyFinder(std::string state_dir, std::string socket)
      : state_dir_(std::move(state_dir)), socket_(std::move(socket)) {}

  // Returns the copies that this node has received, and those on its heartbeat storages. A storage
  // may be one that the VM does not need, so it waits for at most kTimeout, and not at all for a
  // storage that still hangs since an earlier call.
  [[nodiscard]] libvirt::firmware::FoundCopies find(VmId vm, FirmwareLocation location);

  static constexpr std::chrono::seconds kTimeout{10};

 private:
  using Lookup = std::shared_future<Result<std::vector<libvirt::firmware::Copy>>>;

  [[nodiscard]] bool still_hangs(const std::string& path);

  const std::string state_dir_;
  const std::string socket_;
  std::mutex mutex_;
  std::map<std::string, Lookup> overdue_;  // by the path of the storage
};

}  // namespace clusterd::firmware_copies
