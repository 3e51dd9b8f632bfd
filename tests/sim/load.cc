#include "tests/sim/load.h"

#include <algorithm>
#include <map>
#include <set>
#include <vector>

#include "clusterd/engine/kernel/queries.h"
#include "tests/sim/nemesis.h"

namespace clusterd::sim {
namespace {

// Returns the load of a host that runs these VMs.
ShareLoad steady_load(SimWorld& world, NodeId host, std::uint32_t processors,
                      const std::vector<VmId>& vms) {
  ShareLoad load{world.pressures[host], {}, {}};
  const std::int64_t offered = std::int64_t{processors} * 1000;
  std::int64_t wanted = 0;
  for (const VmId& vm : vms) {
    const auto demand = world.demands.find(vm);
    load.vms[vm] = demand == world.demands.end() ? kIdleGuest : demand->second;
    wanted += load.vms[vm].cpu;
  }
  if (wanted <= offered) return load;
  load.pressure.cpu += static_cast<std::uint32_t>(kWholeShare * (wanted - offered) / wanted);
  for (auto& [vm, use] : load.vms) use.cpu = static_cast<std::uint32_t>(use.cpu * offered / wanted);
  return load;
}

}  // namespace

void SimLoadSampler::set_interval(const SetLoadInterval& request) {
  interval_ = std::make_shared<Duration>(request.interval);
  schedule();
}

void SimLoadSampler::schedule() {
  env_.on_host(host_, *interval_, [this, current = std::weak_ptr(interval_)] {
    if (current.expired()) return;
    sample();
    schedule();
  });
}

void SimLoadSampler::sample() {
  std::vector<VmId> vms;
  for (const auto& [vm, domain] : host_.domains) vms.push_back(vm);
  const ShareLoad load = steady_load(env_.world, host_.id, processors_, vms);
  const Duration elapsed = *interval_;
  counters_.at += elapsed;
  counters_.cpu_stall += elapsed * load.pressure.cpu / kWholeShare;
  counters_.memory_stall += elapsed * load.pressure.memory / kWholeShare;
  std::erase_if(counters_.domains, [this](const auto& one) { return !host_.active(one.first); });
  for (const auto& [vm, use] : load.vms) {
    counters_.domains[vm].cpu += elapsed * use.cpu / 1000;
    counters_.domains[vm].memory = use.memory;
  }
  post_(counters_);
}

void check_balancing_rests(SimCluster& cluster, const BalancingStep& next) {
  const SimNode* authority = cluster.authority();
  if (!cluster.options().balance || authority == nullptr) return;
  const SimNodeOptions& nodes = cluster.options().node;
  const ClusterTime now = authority->cluster_time();
  ClusterState state = authority->state();
  for (auto& [id, vm] : state.vms.edit_all()) vm.migration.cooldown_until = {};
  std::set<std::map<NodeId, std::vector<VmId>>> seen;
  for (;;) {
    std::map<NodeId, std::vector<VmId>> placement;
    for (const auto& [id, node] : state.nodes) placement[id];
    for (const auto& [id, vm] : state.vms) {
      if (const auto host = active_on(vm)) placement[host->node].push_back(id);
    }
    if (!seen.insert(placement).second) {
      return cluster.checkers().fail("L1", "balancing returns to an earlier placement");
    }
    LoadSamples samples;
    for (const auto& [id, vms] : placement) {
      if (!nodes.measures_load) break;
      samples[id] = {steady_load(cluster.env().world, id, nodes.size.total.vcpus, vms),
                     now + kLoadInterval};
    }
    const auto migration = next(state, now, measured_load(state, samples, now));
    if (!migration) return;
    auto& holders = state.vms.at(migration->vm).holders;
    holders = {{migration->to, holders.begin()->second}};
  }
}

// A load that is not a spike stays after the faults, and balancing must come to rest with it.
void Nemesis::guest_load(Prng& prng) {
  const SimOptions& options = cluster_.options();
  const VmId vm = vm_id(static_cast<std::uint32_t>(prng.below(options.vms) + 1));
  MeasuredUse& demand = cluster_.env().world.demands[vm];
  demand.cpu = static_cast<std::uint32_t>(prng.below(options.node.size.total.vcpus * 1100));
  demand.memory = static_cast<std::uint32_t>(prng.below(options.vm_size.memory >> 20) + 1);
  if (prng.chance(500)) return;
  later(between(prng, std::chrono::seconds(1), std::chrono::seconds(60)),
        [&demand] { demand = kIdleGuest; });
}

}  // namespace clusterd::sim
