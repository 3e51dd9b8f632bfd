// SatelliteService owns the links between satellites and voters, and keeps their settings equal to
// corosync.conf and the key files. Main loop only.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/adapters/corosync/knet_links.h"
#include "clusterd/adapters/satellites/network_links.h"
#include "clusterd/engine/controller.h"
#include "clusterd/os/worker.h"
#include "clusterd/runtime/log_limiter.h"

namespace clusterd::node_daemon {

// Returns the ways from the satellite `self` to the voters. Successive ones differ in the voter and
// in the link, so that no single failure costs two attempts. Satellites begin at different voters.
[[nodiscard]] std::vector<satellites::Route> routes_to_voters(const corosync::KnetLinks& links,
                                                              NodeId self);

class SatelliteService {
 public:
  // They run on the loop's thread.
  struct Hooks {
    std::function<void(Event)> post;
    std::function<void(const std::string&)> warn;
    std::function<void()> wake;  // the driver has input, or the alarms have changed
  };

  // `loop` must not run after this object is destroyed.
  SatelliteService(Loop& loop, const NodeIdentity& self, Hooks hooks);

  [[nodiscard]] satellites::NetworkLinks& links() { return links_; }
  // Reads the files and, on a voter, posts its list of satellites. It must precede the first run of
  // the driver (R42). Fails if the files are invalid. Both references outlive this object.
  [[nodiscard]] Status start(LinkListener& listener, const Controller& controller);
  void add_alarms(std::vector<Notice>& alarms) const;

 private:
  struct Files {
    satellites::LinkSettings settings;
    corosync::KnetLinks resolved;     // only on a satellite
    std::optional<std::string> conf;  // the text of corosync.conf from which these two were read
    std::string problem;  // why a part of the settings is the earlier one; usually empty
  };

  [[nodiscard]] static Status read_nodes(const NodeIdentity& self, Files& files);
  [[nodiscard]] static Files read_files(const NodeIdentity& self, Files files);
  // Applies the files, and schedules their next reading.
  void follow(Files files);

  Loop& loop_;
  const NodeIdentity self_;
  const Hooks hooks_;
  const Controller* controller_ = nullptr;
  Files files_;
  LogLimiter log_limiter_;
  satellites::NetworkLinks links_;
  Worker reader_{loop_};
};

}  // namespace clusterd::node_daemon
