#include "clusterd/daemon/monitors/libvirt_watch.h"

#include <utility>

#include "clusterd/notices/hung_libvirt.h"
#include "clusterd/notices/render.h"

namespace clusterd::node_daemon {

LibvirtWatch::LibvirtWatch(Loop& loop, Hooks hooks) : loop_(loop), hooks_(std::move(hooks)) {
  poll();
}

void LibvirtWatch::poll() {
  static constexpr Duration kInterval{1000};
  loop_.add_timer(kInterval, [this] { poll(); });
  const ClusterState& state = hooks_.state();
  const bool configured = !state.config.nodes.empty();
  if (!configured || !state.is_armed() || !state.config.cluster.conditions.restart_libvirt) return;
  const auto killed = hooks_.kill_if_hung();
  if (!killed) return hooks_.warn(render(notice::libvirt_not_killed(killed.error().message)));
  if (killed.value()) hooks_.warn(render(notice::libvirt_killed(std::to_string(*killed.value()))));
}

}  // namespace clusterd::node_daemon
