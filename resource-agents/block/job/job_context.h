// JobContext: what the JobRunner gives to a job, which runs on a thread of its own and may block.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"
#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/guest/guest_agent.h"
#include "resource-agents/libvirt/stores/firmware_store.h"

namespace clusterd::block {

struct JobOptions {
  std::string uri;  // of libvirt
  std::string scratch_dir;
  std::uint64_t scratch_reserve = 0;            // bytes for each disk; see scratch_file.h
  std::optional<std::uint64_t> min_free_space;  // see describe_shortage()
  // A helper program is killed after this long without progress. One flush can take minutes.
  Duration stall_timeout = std::chrono::minutes(5);
  std::string state_dir;
  std::string run_dir;
  std::string virt_type;  // as in clusterd.yaml
  libvirt::FirmwareOptions firmware;
  std::function<void(const std::string&)> log;  // called on any thread
  std::vector<std::string> storage_adapter_dirs = {"/etc/clusterd/storage-adapters",
                                                   "/usr/lib/clusterd/storage-adapters"};
};

struct JobContext {
  const JobOptions& options;
  libvirt::Session& session;  // the job's own connection; call ensure() before using it
  // A new directory below `options.scratch_dir`, with the mode 0711, so that QEMU can open a file
  // that libvirt has labeled. Create files with the mode 0600. The runner removes the directory
  // after the job, or after the death of the daemon.
  std::string directory;
  // Has the job's lock. Pass it to each child process (SpawnRequest::pass_fds): the runner reports
  // the end of a job, or of the cleanup after a restart, only when no process has the lock.
  int lock_fd = -1;
  // Returns true once the job is cancelled or the daemon stops. Poll it at least every 100 ms.
  std::function<bool()> cancelled;
  // May be called at any rate.
  std::function<void(std::uint64_t done, std::uint64_t total)> progress;
  // Calls the function with the daemon's guest agent, unless the daemon is stopping.
  std::function<void(const std::function<void(libvirt::GuestAgent&)>&)> with_agent;
  std::function<void(const std::string&)> log;
  // Waits until no other job of the consumer with this prefix of bitmaps captures the VM, and no
  // administrator has paused its captures. From then on, both wait for this job. Fails after the
  // timeout, or if the job is cancelled. Call it at most once for each prefix.
  std::function<Status(VmId, const std::string& prefix, std::optional<Duration> timeout)>
      await_capture;
};

}  // namespace clusterd::block
