#include "clusterd/daemon/monitors/libvirt_watch.h"

#include <utility>

#include "clusterd/notices/hung_libvirt.h"
#include "clusterd/notices/render.h"
#include "fencing/watchdog/boottime.h"

namespace clusterd::node_daemon {

LibvirtWatch::LibvirtWatch(Loop& loop, const Controller& controller,
                           libvirt::LibvirtHypervisor& hypervisor,
                           std::function<void(const std::string&)> warn)
    : loop_(loop), controller_(controller), hypervisor_(hypervisor), warn_(std::move(warn)) {
  poll();
}

void LibvirtWatch::poll() {
  static constexpr Duration kInterval{1000};
  loop_.add_timer(kInterval, [this] { poll(); });
  const ClusterState& state = controller_.state();
  const bool configured = !state.config.nodes.empty();
  if (!configured || !state.is_armed() || !state.config.cluster.conditions.restart_libvirt) return;
  const auto killed = hypervisor_.kill_hung_daemon(watchdog::boottime());
  if (!killed) return warn_(render(notice::libvirt_not_killed(killed.error().message)));
  if (killed.value()) warn_(render(notice::libvirt_killed(std::to_string(*killed.value()))));
}

}  // namespace clusterd::node_daemon
