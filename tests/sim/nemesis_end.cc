// Limits the faults, and ends them so that the cluster can converge.
#include <algorithm>
#include <utility>

#include "tests/sim/nemesis.h"

namespace clusterd::sim {

using std::chrono::seconds;

// Leaves a single hung guest for the cluster to detect. Several on one host would take too long.
void Nemesis::unhang_guests(SimNode& node) {
  std::vector<VmId> hung;
  bool leaves_qemu = true;
  for (const auto& [vm, domain] : node.host().domains) {
    if (domain.qemu_hang != SimQemuHang::own_fault || !std::exchange(leaves_qemu, false)) {
      node.hypervisor().set_qemu_hang(vm, SimQemuHang::none);
    }
    if (domain.hung || domain.app_dead) hung.push_back(vm);
  }
  if (hung.size() < 2) return;
  for (const VmId& vm : hung) {
    node.prober().set_hung(vm, false);
    node.prober().set_app_dead(vm, false);
  }
}

void Nemesis::limit(Prng& prng, std::uint32_t share) {
  for (const Drawn& drawn : std::exchange(drawn_, {})) {
    if (prng.chance(share)) drawn_.push_back(drawn);
  }
}

void Nemesis::quiet() {
  quiet_ = true;
  cut_armed_ = false;
  cluster_.env().trace.log([] { return std::string("faults  end"); });
  cluster_.env().faults = SimFaults{};
  cluster_.env().start_errors.clear();
  end_need_faults(cluster_);
  for (auto& [vm, until] : cluster_.env().broken_apps) until = std::min(until, cluster_.now());
  cluster_.env().slow_boots.clear();
  cluster_.heal();
  cluster_.network().set_qdevice_reachable(true);
  cluster_.devices().repair();
  for (std::uint32_t number = 1; number <= cluster_.options().nodes; ++number) {
    SimNode& node = cluster_.node(number);
    node.store().set_delay(SimTime(0));
    node.store().set_full(false);
    node.heartbeat().set_delay(SimTime(0));
    node.heartbeat().set_slots(SimSlots::shared);
    node.renewer().set_running(true);
    node.renewer().set_reachable(true);
    node.renewer().set_port_open(true);
    cluster_.network().set_flow(node.id(), true);
    node.hypervisor().set_available(true);
    node.set_storage(true);
    node.set_storage_hung(false);
    node.thaw();
    node.thaw_daemon();
    unhang_guests(node);
    node.set_clock_speed(1000);
    node.install(kFeatureLevel);
    if (node.feature_level() != kFeatureLevel) node.kill_daemon();
    cluster_.power_back(number);
    node.start_daemon();
    // A daemon that received SIGTERM while its host was frozen only stops now.
    cluster_.env().queue.after(seconds(20), [&node] { node.start_daemon(); });
  }
}

}  // namespace clusterd::sim
