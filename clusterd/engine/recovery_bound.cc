#include "clusterd/engine/recovery_bound.h"

#include <algorithm>

#include "clusterd/engine/guest_stalls.h"
#include "clusterd/engine/health.h"
#include "clusterd/engine/io_errors.h"
#include "clusterd/engine/start_retry.h"
#include "clusterd/model/limits.h"
#include "clusterd/model/resolve.h"
#include "clusterd/model/watchdog.h"

namespace clusterd {
namespace {

// Every member may have to be waited for in turn before a view is judged (R11, R13).
Duration agreement(const Configuration& configuration) {
  const Timers& timers = configuration.cluster.timers;
  const auto members = static_cast<Duration::rep>(configuration.nodes.size());
  return (timers.hello_timeout + timers.ack_timeout) * members;
}

// Of the node whose devices may take the longest. An executor that meets a silent device has used
// up its retries when the fault ends; the next attempt succeeds.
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

// A host that may still be booting gets startup_wait.
Duration proof(const Configuration& configuration) {
  const Timers& timers = configuration.cluster.timers;
  return configuration.cluster.startup_wait + configuration.cluster.priority_delay +
         fence_time(configuration) + timers.fence_backoff_max + timers.fence_settle;
}

// Of a host that cannot be fenced; a second one may be lost while the first one is waited for.
Duration outlast(const Configuration& configuration) {
  const WatchdogSettings& watchdog = configuration.cluster.watchdog;
  if (configuration.cluster.on_quorum_loss == OnQuorumLoss::freeze) return Duration{0};
  const Duration shortest = shortest_wait(watchdog.lease, hardware_timeout(watchdog));
  return 2 * std::max(shortest, watchdog.wait.value_or(shortest));
}

// A stop that hangs, its pause, and one that succeeds.
Duration stop(const Configuration& configuration) {
  const Timers& timers = configuration.cluster.timers;
  Duration patience{0};
  for (const auto& [name, vm] : configuration.vms) {
    patience = std::max(patience, resolve(configuration, vm).shutdown_timeout);
  }
  return (patience + timers.destroy_timeout) * 2 + timers.restart_backoff_max;
}

// A start that hangs, the pause after it (a VM that had failed too often gets the longest), and
// then waves of starts that succeed, at worst all on one host, after those they wait for.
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

// A guest that boots and never answers, or fails until its repair has failed, too; at worst the
// others of its host fail with it.
Duration judgement(const Configuration& configuration) {
  Duration longest{0};
  for (const auto& [name, vm] : configuration.vms) {
    const HealthPolicy health = resolve(configuration, vm).health;
    Duration rounds{0};
    const auto check = [&rounds](const auto& asked) {
      const auto times = static_cast<Duration::rep>(asked.failures) + 1;
      rounds = std::max(rounds, (asked.interval + asked.timeout) * times);
    };
    if (health.guest_agent) check(*health.guest_agent);
    for (const Probe& probe : health.probes) check(probe);
    if (!has_checks(health)) continue;
    const Duration repair = health.repair.empty() ? Duration{0} : health.repair_timeout + rounds;
    longest =
        std::max(longest, health.boot_grace + rounds + repair + health.memory_dump + kStallMost);
  }
  return longest;
}

}  // namespace

Duration recovery_bound(const Configuration& configuration) {
  return std::min(limits::kDuration, agreement(configuration) + proof(configuration) +
                                         outlast(configuration) + stop(configuration) +
                                         start(configuration) + judgement(configuration) +
                                         kResumeMost);
}

}  // namespace clusterd
