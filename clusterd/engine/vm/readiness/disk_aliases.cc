#include "clusterd/engine/vm/readiness/disk_aliases.h"

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/vm/readiness/needs.h"
#include "clusterd/notices/readiness.h"

namespace clusterd {
namespace {

// Describes the first alias of the VM for which `blocks(alias, other)` returns true.
template <class Predicate>
std::optional<Notice> describe_alias(const ClusterState& state, const VmState& vm,
                                     Predicate blocks) {
  for (const auto& [node, aliases] : vm.readiness.aliases) {
    // An absent node cannot withdraw its report. On a node with the wrong storage, the names do not
    // lead to the disks of these VMs.
    if (synced_member(state, node) == nullptr) continue;
    if (readiness_on(vm, node) == Readiness::different_storage) continue;
    for (const DiskAlias& alias : aliases) {
      const auto other = state.vms.find(alias.other);
      if (other == state.vms.end() || !blocks(alias, other->second)) continue;
      if (readiness_on(other->second, node) == Readiness::different_storage) continue;
      const Needs needs = needs_of(state, vm);
      const auto need = needs.find(alias.need);
      if (need == needs.end()) continue;
      return notice::disk_has_alias(need->second.name, other->second.name, node_name(state, node));
    }
  }
  return std::nullopt;
}

}  // namespace

void DiskUsers::add(Digest need, const ResourceResult& result) {
  if (result.writes) writers_[*result.writes].insert(need);
  for (const Digest disk : result.reads) readers_[disk].insert(need);
}

void DiskUsers::remove(Digest need, const ResourceResult& result) {
  const auto remove_from = [&](Index& index, Digest disk) {
    index.at(disk).erase(need);
    if (index.at(disk).empty()) index.erase(disk);
  };
  if (result.writes) remove_from(writers_, *result.writes);
  for (const Digest disk : result.reads) remove_from(readers_, disk);
}

std::vector<Digest> DiskUsers::conflicts(Digest need, const ResourceResult& result) const {
  std::vector<Digest> found;
  const auto collect = [&](const Index& index, Digest disk) {
    const auto needs = index.find(disk);
    if (needs != index.end()) found.insert(found.end(), needs->second.begin(), needs->second.end());
  };
  if (result.writes) {
    collect(writers_, *result.writes);
    collect(readers_, *result.writes);
  }
  for (const Digest disk : result.reads) collect(writers_, disk);
  std::erase(found, need);
  return found;
}

std::set<Digest> shareable_needs(const ClusterState& state, const VmState& vm) {
  std::set<Digest> keys;
  const DomainFacts* domain = effective_domain(state, vm);
  if (domain == nullptr) return keys;
  for (const auto& [name, device] : domain->devices) {
    if (!device.shareable) continue;
    // needs_of() may add a detail, which changes the key.
    for (const auto& [key, need] : needs_of(state, vm)) {
      for (const Need& declared : device.needs) {
        if (declared.kind == need.kind && declared.name == need.name) keys.insert(key);
      }
    }
  }
  return keys;
}

std::optional<Notice> alias_write_blocker(const ClusterState& state, const VmState& vm) {
  return describe_alias(state, vm,
                        [](const DiskAlias& alias, const VmState&) { return alias.written; });
}

std::optional<Notice> alias_start_blocker(const ClusterState& state, const VmState& vm) {
  const bool is_new_run = vm.holders.empty() && vm.next_cause == Cause::desired;
  return describe_alias(state, vm, [&](const DiskAlias& alias, const VmState& other) {
    return !other.holders.empty() || other.hold || (alias.written && is_new_run);
  });
}

}  // namespace clusterd
