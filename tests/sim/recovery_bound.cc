#include "tests/sim/recovery_bound.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/start_retry.h"
#include "clusterd/engine/vm/health/correlated_failures.h"
#include "clusterd/engine/vm/health/guest_health.h"
#include "clusterd/engine/vm/health/io_errors.h"
#include "clusterd/model/cluster/watchdog_timing.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/limits.h"

namespace clusterd {
namespace {

// Each member may time out in turn before a view is committed (R11, R13).
Duration agreement(const Configuration& configuration) {
  const Timers& timers = configuration.cluster.timers;
  const auto members = static_cast<Duration::rep>(configuration.nodes.size());
  return (timers.hello_timeout + timers.ack_timeout) * members;
}

// Returns the time for the node with the slowest devices. An executor uses up its retries on an
// unresponsive device, and the next attempt succeeds.
Duration fence_time(const Configuration& configuration) {
  Duration longest{0};
  for (const auto& [name, node] : configuration.nodes) {
    Duration all{0};
    for (const auto& level : node.fencing) {
      for (const std::string& device : level) {
        const auto found = configuration.fence_devices.find(device);
        if (found == configuration.fence_devices.end()) continue;
        const FenceDevice& one = found->second;
        const std::uint32_t retries =
            one.retries.value_or(configuration.cluster.timers.fence_retries);
        all += one.timeout * (static_cast<Duration::rep>(retries) + 2);
      }
    }
    longest = std::max(longest, all);
  }
  return longest;
}

// Includes startup_wait for a node that may still be booting.
Duration confirmation(const Configuration& configuration) {
  const Timers& timers = configuration.cluster.timers;
  return configuration.cluster.startup_wait + configuration.cluster.priority_delay +
         fence_time(configuration) + timers.fence_backoff_max + timers.post_fence_delay;
}

// A second node may be lost while the cluster waits for the watchdog of the first.
Duration watchdog_time(const Configuration& configuration) {
  const WatchdogSettings& watchdog = configuration.cluster.watchdog;
  if (configuration.cluster.on_quorum_loss == OnQuorumLoss::freeze) return Duration{0};
  const Duration shortest = shortest_wait(watchdog.lease, hardware_timeout(watchdog));
  return 2 * std::max(shortest, watchdog.wait.value_or(shortest));
}

// Covers a stop that hangs, the back-off, and a stop that succeeds.
Duration stop(const Configuration& configuration) {
  const Timers& timers = configuration.cluster.timers;
  Duration timeout{0};
  for (const auto& [name, vm] : configuration.vms) {
    timeout = std::max(timeout, resolve(configuration, vm).shutdown_timeout);
  }
  return (timeout + timers.destroy_timeout) * 2 + timers.restart_backoff_max;
}

// Covers a start that hangs, the longest back-off, start_after dependencies, and successful starts
// in waves, at worst all on one node.
Duration start(const Configuration& configuration) {
  const Timers& timers = configuration.cluster.timers;
  Duration::rep waves = 1;
  if (const auto limit = configuration.cluster.parallel_starts_per_node) {
    const std::size_t at_once = std::max(*limit, 1U);
    waves = static_cast<Duration::rep>((configuration.vms.size() + at_once - 1) / at_once);
  }
  const bool ordered = std::any_of(
      configuration.vms.begin(), configuration.vms.end(),
      [&](const auto& vm) { return !resolve(configuration, vm.second).start_after.empty(); });
  // After a failed start, a node is not used for preemption until the error has expired.
  const bool preempts =
      std::any_of(configuration.vms.begin(), configuration.vms.end(),
                  [&](const auto& vm) { return resolve(configuration, vm.second).preemptible; });
  const Duration retry = preempts ? start_error_retention(timers) : timers.failed_retry;
  return timers.start_timeout * (1 + waves) + std::max(timers.restart_backoff_max, retry) +
         (ordered ? timers.start_after_timeout : Duration{0});
}

// Covers a guest that never passes its checks, even after a repair. At worst, the other guests of
// its node fail at the same time. The QEMU of any guest may hang.
Duration health_time(const Configuration& configuration) {
  Duration longest = configuration.cluster.timers.qemu_hang_timeout + kMaxCorrelationDelay;
  for (const auto& [name, vm] : configuration.vms) {
    const HealthPolicy health = resolve(configuration, vm).health;
    Duration rounds{0};
    const auto check = [&rounds](const auto& settings) {
      const auto times = static_cast<Duration::rep>(settings.failure_threshold) + 1;
      rounds = std::max(rounds, (settings.interval + settings.timeout) * times);
    };
    if (health.guest_agent) check(*health.guest_agent);
    for (const Probe& probe : health.probes) check(probe);
    if (!has_checks(health)) continue;
    const Duration repair = health.repair.empty() ? Duration{0} : health.repair_timeout + rounds;
    longest = std::max(
        longest, health.boot_grace + rounds + repair + health.memory_dump + kMaxCorrelationDelay);
  }
  return longest;
}

}  // namespace

Duration recovery_bound(const Configuration& configuration) {
  return std::min(limits::kDuration, agreement(configuration) + confirmation(configuration) +
                                         watchdog_time(configuration) + stop(configuration) +
                                         start(configuration) + health_time(configuration) +
                                         kMaxResumeDelay);
}

}  // namespace clusterd
