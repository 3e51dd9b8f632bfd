#include "clusterd/engine/vm/constraints/cpu_pools.h"

#include <fmt/core.h>
#include <algorithm>
#include <map>
#include <tuple>

namespace clusterd {
namespace {

auto cpu_of(const HostFacts& facts) {
  return std::tie(facts.cpu_vendor, facts.cpu_model, facts.cpu_features);
}

bool is_known(const HostFacts& facts) {
  return facts.cpu_features != Digest{} && !facts.cpu_model.empty();
}

// Returns a name such as "EPYC-Milan-3fa9c1". The suffix distinguishes feature sets of one model.
std::string pool_name(const HostFacts& facts) {
  return fmt::format("{}-{:06x}", facts.cpu_model, facts.cpu_features.value >> 40);
}

}  // namespace

std::vector<CpuPool> cpu_pools(const ClusterState& state) {
  std::map<decltype(cpu_of(HostFacts{})), CpuPool> pools;
  for (const auto& [id, node] : state.nodes) {
    const HostFacts& facts = node.facts;
    if (!is_known(facts)) continue;
    CpuPool& pool = pools[cpu_of(facts)];
    if (pool.nodes.empty()) pool.name = pool_name(facts);
    pool.nodes.push_back(id);
  }
  std::vector<CpuPool> result;
  for (auto& entry : pools) result.push_back(std::move(entry.second));
  std::sort(result.begin(), result.end(),
            [](const CpuPool& a, const CpuPool& b) { return a.nodes.front() < b.nodes.front(); });
  return result;
}

bool may_share_pool(const HostFacts& a, const HostFacts& b) {
  return !is_known(a) || !is_known(b) || cpu_of(a) == cpu_of(b);
}

}  // namespace clusterd
