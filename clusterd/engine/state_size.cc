#include "clusterd/engine/state_size.h"

#include <algorithm>
#include <numeric>

#include "clusterd/base/archive.h"
#include "clusterd/model/limits.h"
#include "clusterd/model/resolve.h"

namespace clusterd {
namespace {

constexpr std::size_t kMiB = 1024 * 1024;

// All allowances are in bytes. They include little Prose, which encode_state() shortens if needed.
// tests/unit/engine/state_size.cc checks them against the encoding.
constexpr std::size_t kHistoryAllowance = kHistoryLimit * 512;
constexpr std::size_t kOldFailoversAllowance = 4 * kMiB;
constexpr std::size_t kClusterAllowance = kMiB;    // the view, and failover records without VMs
constexpr std::size_t kNodeAllowance = 64 * 1024;  // host facts, undeclared domains, power status
constexpr std::size_t kVmAllowance = 1280;         // two holders, an operation, a health reason
constexpr std::size_t kVmAllowancePerNode = 72;    // a failed start, and a time to avoid the node
constexpr std::size_t kFailoverEntry = 128;        // one VM in a failover record, without its name
// A VM is assumed to have a failed start on at most this many nodes at a time.
constexpr std::size_t kMaxFailedNodes = 32;

std::size_t vm_allowance(const std::string& name, std::size_t nodes) {
  return kVmAllowance + kVmAllowancePerNode * std::min(nodes, kMaxFailedNodes) + kFailoverEntry +
         2 * name.size();
}

// The part of a declaration that the run-time state repeats.
std::size_t repeated_size(const Configuration& config, const VmDeclaration& vm) {
  std::size_t size = encoded_size(vm.domain.disks);
  if (const auto* needs = said(config, vm, &VmPolicy::requires_)) {
    size += encoded_size(*needs) + needs->size() * encoded_size(Stall{});
  }
  if (const auto* health = said(config, vm, &VmPolicy::health)) {
    for (const Probe& probe : health->probes) size += encoded_size(probe.name);
  }
  return size;
}

std::size_t failover_size(const FailoverRecord& record) {
  std::size_t size = 0;
  for (const auto& [id, name] : record.names) size += kFailoverEntry + name.size();
  return size;
}

std::string mebibytes(std::size_t bytes) {
  return std::to_string((bytes + kMiB - 1) / kMiB) + " MiB";
}

Finding exceeded(std::string path, std::string message) {
  return {std::move(path), std::move(message), Severity::error, FindingCode::limit_exceeded};
}

}  // namespace

std::size_t snapshot_budget(const ClusterState& state, const Configuration& config) {
  const std::size_t nodes = std::max(state.nodes.size(), config.nodes.size());
  std::size_t size = kClusterAllowance + kHistoryAllowance + kOldFailoversAllowance +
                     nodes * kNodeAllowance + encoded_size(config);
  std::map<VmId, const VmDeclaration*> declared;
  for (const auto& [name, vm] : config.vms) {
    declared.emplace(vm.domain.uuid, &vm);
    size += vm_allowance(name, nodes) + repeated_size(config, vm);
  }
  // A VM that a host holds keeps its old disks, and becomes a tombstone if it is deleted.
  for (const auto& [id, vm] : state.vms) {
    if (vm.holders.empty() && !vm.leftover && !vm.hold) continue;
    const auto found = declared.find(id);
    if (found == declared.end()) size += vm_allowance(vm.name, nodes);
    for (const std::string& disk : vm.disks) {
      const bool counted = found != declared.end() && found->second->domain.disks.contains(disk);
      if (!counted) size += encoded_size(disk);
    }
  }
  return size;
}

std::vector<Finding> check_state_limits(const ClusterState& state, const Configuration& next) {
  std::vector<Finding> findings;
  const auto count = [&](const char* section, auto objects, std::size_t limit) {
    const std::size_t after = (next.*objects).size();
    if (after <= std::max(limit, (state.config.*objects).size())) return;
    findings.push_back(exceeded(section, "the configuration would have " + std::to_string(after) +
                                             " entries here, and the limit is " +
                                             std::to_string(limit) + ". Delete unused entries"));
  };
  // The size limit is reached long before there are too many VMs.
  count("nodes", &Configuration::nodes, limits::kNodes);
  count("fence_devices", &Configuration::fence_devices, limits::kElements);
  count("profiles", &Configuration::profiles, limits::kElements);
  const std::size_t needed = snapshot_budget(state, next);
  if (needed > limits::kSnapshot && needed > snapshot_budget(state, state.config)) {
    findings.push_back(exceeded(
        "vms", "the cluster state could grow to " + mebibytes(needed) + " (" +
                   mebibytes(encoded_size(next)) + " of configuration for " +
                   std::to_string(next.vms.size()) + " VMs, plus run-time state and history), " +
                   "but a daemon can load only " + mebibytes(limits::kSnapshot) +
                   ". Declare fewer VMs, shorten their domain XML, or split the cluster"));
  }
  return findings;
}

void trim_failovers(ClusterState& state) {
  auto& records = state.failovers;
  if (records.empty()) return;
  std::size_t old = std::accumulate(
      records.begin(), std::prev(records.end()), std::size_t{0},
      [](std::size_t sum, const auto& record) { return sum + failover_size(record.second); });
  while (records.size() > kFailoverLimit || old > kOldFailoversAllowance) {
    old -= failover_size(records.begin()->second);
    records.erase(records.begin());
  }
}

}  // namespace clusterd
