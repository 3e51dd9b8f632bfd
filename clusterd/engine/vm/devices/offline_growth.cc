#include "clusterd/engine/vm/devices/offline_growth.h"

#include <algorithm>
#include <cstdint>
#include <string>

#include "clusterd/model/config/device_signature.h"
#include "clusterd/model/state.h"
#include "clusterd/model/vm/reconfiguration.h"
#include "clusterd/model/vm/vm.h"

namespace clusterd {
namespace {

std::uint64_t amount_in(const DeviceSignature& device) {
  return device.memory + device.vcpus;
}

bool has_growth(const VmState& vm, const std::string& key, const OfflineGrowth& growth) {
  const DeviceSignature* running = find_device(vm.definition.running, key);
  return running != nullptr && amount_in(*running) > growth.from;
}

void mark_offline(const ClusterState& state, VmState& vm, const std::string& key,
                  std::uint64_t from) {
  if (state.feature_level < kGuestGrowthLevel || vm.holders.empty()) return;
  OfflineGrowth& growth = vm.live.offline.try_emplace(key, OfflineGrowth{from}).first->second;
  growth = {std::min(growth.from, from), vm.holders.begin()->second.at};
}

}  // namespace

void begin_growth(const ClusterState& state, VmState& vm, const std::string& key,
                  const DeclaredChange& change) {
  if ((key != kMemoryKey && key != kVcpuKey) || !change.from || !change.to) return;
  if (amount_in(*change.to) > amount_in(*change.from)) {
    mark_offline(state, vm, key, amount_in(*change.from));
  }
}

void follow_reboot(const ClusterState& state, VmState& vm) {
  const DeviceSignature* memory = find_device(vm.definition.running, kMemoryKey);
  if (memory == nullptr || memory->memory <= memory->minimum || !vm.guest.proven.agent) return;
  mark_offline(state, vm, kMemoryKey, memory->minimum);
}

void retry_offline_growth(VmState& vm) {
  for (auto& [key, growth] : vm.live.offline) growth.tries = 0;
}

void end_growth(VmState& vm, const std::string& key, const DeclaredChange& change,
                const ReconfigurationEnded& ended) {
  const auto found = vm.live.offline.find(device_of_change(key));
  if (found == vm.live.offline.end() || !change.from || !change.to) return;
  OfflineGrowth& growth = found->second;
  const auto failure = ended.failures.find(key);
  const bool has_failed = failure != ended.failures.end();
  const bool is_unknown = has_failed && failure->second.error == ChangeError::unknown;
  const bool is_done = !ended.declined && !has_failed && !ended.offline.contains(key);
  const bool is_covered = is_done && amount_in(*change.from) <= growth.from;
  if (is_covered || (!is_unknown && !has_growth(vm, found->first, growth))) {
    vm.live.offline.erase(found);
  } else if (key.starts_with(kOnlineKey) && !ended.declined && !is_done) {
    growth.tries = has_failed && !is_unknown ? kOnlineTries : growth.tries + 1;
  }
}

DeclaredChanges offline_changes(const VmState& vm) {
  DeclaredChanges changes;
  for (const auto& [key, growth] : vm.live.offline) {
    if (!has_growth(vm, key, growth)) continue;
    DeviceSignature from{.source = std::to_string(growth.from)};
    if (key == kMemoryKey) {
      from.memory = growth.from;
    } else {
      from.vcpus = static_cast<std::uint32_t>(growth.from);
    }
    changes[std::string(kOnlineKey) + key] = {from, vm.definition.running.at(key)};
  }
  return changes;
}

}  // namespace clusterd
