// DrbdMirrors implements the Mirrors port with DRBD 8.4 and LVM.
//
// Each mirror has a thread for everything that can block. One more thread reads /proc/drbd and
// posts all events, so that held writes are reported even while an action waits for them. A node
// without mirrors has no thread.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "clusterd/ports/mirrors.h"
#include "clusterd/ports/sink.h"

namespace clusterd::drbd {

struct DrbdOptions {
  std::string directory;  // for the MirrorFiles, on tmpfs; it is created if needed
  std::string key_file;   // Corosync's key, from which the shared secrets are derived
  std::function<void(const std::string&)> warn;  // called on any thread, until the destructor
  std::string stamps{};  // a directory that survives a reboot, for the records of VolumeStamp
};

class DrbdMirrors final : public Mirrors {
 public:
  DrbdMirrors(DrbdOptions options, Sink<MirrorEvent>& sink);
  // Leaves the resources and permits as they are, and does not wait for actions in progress.
  ~DrbdMirrors() override;
  DrbdMirrors(const DrbdMirrors&) = delete;
  DrbdMirrors& operator=(const DrbdMirrors&) = delete;

  void watch(const WatchMirror& request) override;
  void run(const RunMirrorAction& request) override;

 private:
  struct Shared;
  std::shared_ptr<Shared> shared_;
};

}  // namespace clusterd::drbd
