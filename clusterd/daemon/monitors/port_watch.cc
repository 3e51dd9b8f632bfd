#include "clusterd/daemon/monitors/port_watch.h"

#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/config/node_settings.h"
#include "clusterd/daemon/node_ports.h"
#include "clusterd/daemon/ports_file.h"
#include "clusterd/engine/controller.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/state.h"
#include "clusterd/ports/loop.h"

namespace clusterd::node_daemon {

PortWatch::PortWatch(Loop& loop, const Controller& controller, const config::NodeSettings& settings,
                     Warn warn)
    : loop_(loop), controller_(controller), settings_(settings), warn_(std::move(warn)) {
  poll();
}

void PortWatch::poll() {
  static constexpr Duration kInterval{1000};
  static constexpr Duration kRetryInterval{60'000};
  const ClusterState& state = controller_.state();
  const Inputs inputs{
      declared_ports(settings_, state.config, node_name(state, controller_.self().node)),
      state.nodes.size()};
  if (published_ == inputs) {
    loop_.add_timer(kInterval, [this] { poll(); });
    return;
  }
  worker_.submit([this, inputs, settings = settings_] {
    return [this, inputs, status = publish_ports(settings, inputs.first)] {
      loop_.add_timer(status ? kInterval : kRetryInterval, [this] { poll(); });
      published_.reset();
      if (status) published_ = inputs;
      const std::string problem = status ? "" : status.error().message;
      if (std::exchange(problem_, problem) != problem && !problem.empty()) {
        warn_("The ports of this node may not be reserved for root: " + problem);
      }
    };
  });
}

}  // namespace clusterd::node_daemon
