#include "clusterd/engine/vm/devices/declared_changes.h"

#include <algorithm>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/mirrors/mirror_changes.h"
#include "clusterd/model/config/disk_identity.h"
#include "clusterd/model/config/mirror_queries.h"

namespace clusterd {
namespace {

// Returns the devices with both pseudo-devices. Those that it adds cannot be changed live.
Signatures with_sizes(Signatures devices, Resources size) {
  if (!devices.contains(kMemoryKey)) {
    for (const auto& [key, device] : devices) size.memory -= std::min(size.memory, device.memory);
    devices.emplace(kMemoryKey,
                    DeviceSignature{.source = std::to_string(size.memory), .memory = size.memory});
  }
  if (!devices.contains(kVcpuKey)) {
    devices.emplace(kVcpuKey, DeviceSignature{.source = std::to_string(size.vcpus),
                                              .vcpus = size.vcpus,
                                              .minimum = size.vcpus,
                                              .maximum = size.vcpus});
  }
  return devices;
}

template <class Value>
std::optional<Value> entry_of(const SharedMap<std::string, Value>& map, const std::string& key) {
  return map.contains(key) ? std::optional(map.at(key)) : std::nullopt;
}

bool is_being_changed(const VmState& vm, const std::string& key) {
  return vm.live.task && vm.live.task->changes.contains(key);
}

// Calls `visit(target, mirror, bytes)` for each disk that has the declared size of its mirror.
template <class Visit>
void for_each_sized_mirror(const ClusterState& state, const VmState& vm, Visit visit) {
  const DomainFacts* domain = state.config.mirrors.empty() ? nullptr : effective_domain(state, vm);
  if (domain == nullptr) return;
  for (const auto& [key, device] : domain->devices) {
    const std::string* mirror = raw_mirror_of(state.config, device);
    if (mirror == nullptr || !key.starts_with(kDiskKey)) continue;
    const auto& size = state.config.mirrors.at(*mirror).size;
    if (size) visit(key.substr(kDiskKey.size()), *mirror, *size);
  }
}

}  // namespace

DeclaredChanges declared_changes(const ClusterState& state, const VmState& vm) {
  DeclaredChanges changes;
  const VmDeclaration* declaration = vm_declaration(state, vm);
  const VmDefinition& definition = vm.definition;
  if (declaration == nullptr || definition.started_with == Resources{}) return changes;
  const DomainFacts& domain = effective_domain(vm, *declaration);
  auto sizes = declaration->disk_sizes;
  // A size is meant for the declared disk and its successors, and a growth cannot be undone.
  std::erase_if(sizes, [&](const auto& size) {
    const std::string key = std::string(kDiskKey) + size.first;
    const DeviceSignature* meant = find_device(declaration->domain.signatures, key);
    const DeviceSignature* found = find_device(domain.signatures, key);
    return meant != nullptr && found != nullptr && !is_same_disk(meant->source, found->source) &&
           find_outdated(state, domain.uuid, meant->source) == nullptr;
  });
  for_each_sized_mirror(state, vm, [&](const std::string& target, const std::string&, auto bytes) {
    if (vm.live.disk_sizes.contains(std::string(kDiskSizeKey) + target)) sizes[target] = bytes;
  });
  for (const auto& [target, bytes] : sizes) {
    const std::string key = std::string(kDiskSizeKey) + target;
    if (vm.live.disk_sizes.contains(key) && vm.live.disk_sizes.at(key) >= bytes) continue;
    const auto disk = entry_of(domain.signatures, device_of_change(key));
    if (disk && disk->written)
      changes[key] = {entry_of(definition.running, device_of_change(key)), disk, bytes};
  }
  if (vm.live.settings.empty() && definition.started_with == domain.size &&
      definition.running == domain.signatures) {
    return changes;
  }
  const Signatures running = with_sizes(definition.running, definition.started_with);
  const Signatures next = with_sizes(domain.signatures, domain.size);
  const auto compare = [&](const std::string& key) {
    if (definition.changes.contains(key) && !vm.live.ejected.contains(key)) return;
    if (vm.live.settings.contains(key) ||
        !is_same_device(find_device(running, key), find_device(next, key))) {
      changes[key] = {entry_of(running, key), entry_of(next, key)};
    }
  };
  for (const auto& [key, device] : running) compare(key);
  for (const auto& [key, device] : next) compare(key);
  compare(kDomainKey);
  return changes;
}

void update_pending_changes(const ClusterState& state, VmState& vm) {
  LiveChanges& live = vm.live;
  // QEMU reads the size of a device when it opens it, so only a later growth needs a change.
  for_each_sized_mirror(state, vm, [&](const auto& target, const auto& mirror, auto bytes) {
    const std::uint64_t size = reported_mirror_size(state, mirror);
    if (size != 0 && size < bytes) live.disk_sizes.try_emplace(std::string(kDiskSizeKey) + target);
  });
  const DeclaredChanges changes = declared_changes(state, vm);
  live.pending = !changes.empty();
  std::erase_if(live.ejected, [&](const std::string& key) {
    const auto change = changes.find(key);
    return change == changes.end() || !change->second.to ||
           (change->second.from && change->second.from->vcpus >= change->second.to->vcpus);
  });
  bool may_grow = false;
  for (auto& [key, attempt] : live.attempts) {
    const auto now = changes.find(key);
    if (now == changes.end() || now->second.disk_size != attempt.change.disk_size ||
        !is_same_device(device_or_null(now->second.to), device_or_null(attempt.change.to))) {
      attempt.failure.reset();
    }
    if (attempt.unsettled && (key == kMemoryKey || key == kVcpuKey)) may_grow = true;
  }
  std::erase_if(live.attempts,
                [](const auto& one) { return !one.second.failure && !one.second.unsettled; });
  if (!may_grow) live.reserved = {};
}

void follow_settings(VmState& vm, const DomainFacts& before, const DomainFacts& after) {
  for (const auto& [key, digest] : before.settings) {
    // The declaration of a recorded change describes the device as it already runs.
    const bool adopts =
        vm.definition.changes.contains(key) &&
        !is_same_device(find_device(before.signatures, key), find_device(after.signatures, key));
    const bool in_effect = vm.definition.running.contains(key) && !adopts;
    if (in_effect || key == kDomainKey) vm.live.settings.try_emplace(key, digest);
  }
  std::erase_if(vm.live.settings,
                [&](const auto& one) { return entry_of(after.settings, one.first) == one.second; });
  // A corrected device is tried again.
  for (auto& [key, attempt] : vm.live.attempts) {
    if (entry_of(before.settings, key) != entry_of(after.settings, key)) attempt.failure.reset();
  }
}

bool settle_attempt(VmState& vm, const std::string& key, const DeviceSignature* found) {
  LiveChanges& live = vm.live;
  if (found == nullptr) {
    std::erase_if(live.disk_sizes,
                  [&](const auto& size) { return device_of_change(size.first) == key; });
  }
  const auto attempt = live.attempts.find(key);
  if (attempt == live.attempts.end() || !attempt->second.unsettled) return false;
  const auto& [from, to, size] = attempt->second.change;
  const bool reached = is_same_device(found, device_or_null(to));
  // libvirt changes one vCPU or module at a time, and shows a medium before the guest accepts it.
  const bool counts = found != nullptr && from && to && key == kVcpuKey &&
                      found->vcpus >= std::min(from->vcpus, to->vcpus) &&
                      found->vcpus <= std::max(from->vcpus, to->vcpus);
  const bool undone = is_being_changed(vm, key) && is_same_device(found, device_or_null(from));
  const bool own = reached || counts || undone || key == kMemoryKey;
  if (!own || (reached && !is_being_changed(vm, key))) live.attempts.erase(attempt);
  return own;
}

Resources larger_size(const Resources& a, const Resources& b) {
  return {std::max(a.memory, b.memory), std::max(a.vcpus, b.vcpus)};
}

Resources possible_size(const VmState& vm) {
  return larger_size(vm.definition.started_with, vm.live.reserved);
}

void update_counted_size(const ClusterState& state, VmState& vm) {
  if (const VmDeclaration* declaration = vm_declaration(state, vm)) {
    vm.size = size_of(state.config, *declaration,
                      larger_size(possible_size(vm), effective_domain(vm, *declaration).size));
  }
}

}  // namespace clusterd
