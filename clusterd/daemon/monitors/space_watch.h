// SpaceWatch measures the file systems to which the daemon, libvirt and Corosync write, and the
// host's LVM thin pools. It reports those that are almost full as faults (R36), and maintains the
// daemon's reserves of disk space. The checker of resources measures VM disks and journals (R33).
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "clusterd/config/node_settings.h"
#include "clusterd/model/event.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/loop.h"

namespace clusterd::node_daemon {

class SpaceWatch {
 public:
  // All are called on the main loop.
  struct Hooks {
    std::function<void(Event)> post;
    std::function<std::uint64_t()> snapshot_bytes;  // returns the size of the stored state
    std::function<void()> on_measured;              // alarm() is current
    std::function<void(const std::string& line)> warn;
  };

  // `loop` and `settings` outlive this object, and the loop does not run after its destruction.
  SpaceWatch(Loop& loop, const config::NodeSettings& settings, Hooks hooks);

  // Returns the alarm that the file system of the state is full, or nullopt. Data that no recovery
  // needs must not be written meanwhile.
  [[nodiscard]] const std::optional<Notice>& alarm() const { return alarm_; }

 private:
  using Shortages = std::map<std::string, std::string>;  // maps a subject to a description

  void check_own();
  void check_others();
  void check_thin_pools();
  void publish();

  Loop& loop_;
  const config::NodeSettings& settings_;
  const Hooks hooks_;
  Shortages own_;
  Shortages others_;
  Shortages thin_pools_;
  bool thin_pools_readable_ = true;
  FaultsObserved posted_{ConditionKind::disk_space, {}};
  std::optional<Notice> alarm_;
  std::string reserve_problem_;
  // A hung mount of another program's directory must not delay the work on the daemon's own.
  Worker own_worker_{loop_};
  Worker others_worker_{loop_};
};

}  // namespace clusterd::node_daemon
