// PortWatch keeps the reservation of this node's ports in line with the cluster's configuration.
#pragma once

#include <cstddef>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/config/node_settings.h"
#include "clusterd/engine/controller.h"
#include "clusterd/os/port_reservation.h"
#include "clusterd/os/worker.h"
#include "clusterd/ports/loop.h"

namespace clusterd::node_daemon {

class PortWatch {
 public:
  using Warn = std::function<void(const std::string& line)>;  // runs on the loop's thread

  // The references outlive this object, and the loop does not run after its destruction.
  PortWatch(Loop& loop, const Controller& controller, const config::NodeSettings& settings,
            Warn warn);

 private:
  // The declared ports, and the number of known nodes: a new one may be the first satellite.
  using Inputs = std::pair<ReservedPorts, std::size_t>;

  void poll();

  Loop& loop_;
  const Controller& controller_;
  const config::NodeSettings& settings_;
  const Warn warn_;
  std::optional<Inputs> published_;
  std::string problem_;
  Worker worker_{loop_};
};

}  // namespace clusterd::node_daemon
