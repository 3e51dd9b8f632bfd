#include "clusterd/engine/vm/readiness/conclusion.h"

#include <algorithm>

#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/readiness/uplinks.h"

namespace clusterd {
namespace {

using Results = std::map<Digest, ResourceResult>;

// Returns whether a recorder has `found` the disk of its `recorded` identity. That has no place if
// the recorder has taken it over without reading the disk. Its marker may have been renewed since.
bool is_recorded_disk(const StorageIdentity& found, StorageIdentity recorded) {
  if (recorded.place == Digest{}) recorded.changed = found.changed;
  return found.place == recorded.place || compare_storage(found, recorded) == CheckCause::none;
}

// Returns the reference as this node would record it. After the first record of a run, the path may
// lead elsewhere while QEMU keeps the old storage open, so only the same disk is followed.
StorageReference next_reference(const VmState& vm, const NodeBoot& self, const Needs& needs,
                                const Results& results) {
  const StorageReference& before = vm.readiness.storage;
  const bool runs_here = vm.holders.size() == 1 && active_on(vm) == self && !vm.operation;
  const bool ran_here = vm.holders.empty() && before.recorder.node == self.node;
  if (!runs_here && !ran_here) return before;
  const bool adopts = runs_here ? before.recorder != self : vm.readiness.accepted;
  StorageReference next{runs_here ? self : before.recorder, {}};
  // A stopped VM may be declared with its former disks again, so their identities are kept.
  if (!runs_here) next.disks = before.disks;
  bool has_disk = false;
  for (const auto& [key, need] : needs) {
    if (!needs_same_storage(need)) continue;
    has_disk = true;
    const ResourceResult& result = results.at(key);
    if (result.cause == CheckCause::timeout) return before;
    const Digest disk = digest_of(need.name);
    const auto old = before.disks.find(disk);
    if (old == before.disks.end()) {
      if (result.identity && (runs_here || adopts)) next.disks[disk] = *result.identity;
      continue;
    }
    const bool follows =
        result.identity && (adopts || is_recorded_disk(*result.identity, old->second));
    next.disks[disk] = follows ? *result.identity : old->second;
    if (adopts && !follows) next.disks[disk].place = {};
  }
  return has_disk ? next : before;
}

// Returns whether this node has adopted devices that have no identifier, such as DRBD. Their
// reference stays empty, but its report must still lift the bar on the other nodes.
bool adopts_unidentified_devices(const VmState& vm, NodeId self, const Needs& needs,
                                 const Results& results) {
  if (!vm.readiness.accepted || vm.readiness.storage.recorder.node != self) return false;
  return vm.holders.empty() && std::ranges::all_of(needs, [&](const auto& need) {
           return !needs_same_storage(need.second) ||
                  (need.second.kind == NeedKind::writable_device &&
                   results.at(need.first).cause == CheckCause::none);
         });
}

// While the VM has an open operation, its recorder cannot follow a marker that was replaced.
CheckCause compare_with(const StorageIdentity& found, const StorageIdentity& expected,
                        bool is_recorder) {
  const CheckCause comparison = compare_storage(found, expected);
  const bool is_same_disk = is_recorder && found.place != Digest{} && found.place == expected.place;
  return is_same_disk ? std::min(comparison, CheckCause::storage_unproven) : comparison;
}

CheckCause storage_cause(const VmState& vm, NodeId self, const StorageReference& reference,
                         const Need& need, const ResourceResult& result) {
  const auto expected = reference.disks.find(digest_of(need.name));
  const bool recorded = expected != reference.disks.end();
  if (recorded && result.identity) {
    const bool is_recorder = reference.recorder.node == self;
    return std::max(compare_with(*result.identity, expected->second, is_recorder), result.cause);
  }
  // A check that hangs, or that cannot read the marker, does not disprove an earlier finding.
  const bool undecided =
      recorded ? readiness_of(result.cause) != Readiness::failed : vm.readiness.accepted;
  if (undecided && has_different_storage(vm, self, key_of(need))) {
    return CheckCause::different_storage;
  }
  return std::max(CheckCause::storage_unproven, result.cause);
}

}  // namespace

ReportReadiness::Vm conclude(const VmState& vm, const NodeBoot& self, const Needs& needs,
                             const Results& results, std::uint64_t huge_pages_ahead) {
  ReportReadiness::Vm conclusion{vm.readiness.version};
  const StorageReference reference = next_reference(vm, self, needs, results);
  if (reference != vm.readiness.storage ||
      adopts_unidentified_devices(vm, self.node, needs, results)) {
    conclusion.storage = reference;
  }
  const bool held = vm.holders.contains(self);
  for (const auto& [key, need] : needs) {
    if (is_mirror_need(need)) continue;
    const ResourceResult& result = results.at(key);
    CheckCause cause = result.cause;
    if (needs_same_storage(need)) {
      cause = storage_cause(vm, self.node, reference, need, result);
    } else if (need.kind == NeedKind::huge_pages && cause == CheckCause::none && !held) {
      if (result.available < need.bytes + huge_pages_ahead) cause = CheckCause::contended;
      if (result.available < need.bytes) cause = CheckCause::insufficient;
    } else if (cause == CheckCause::in_use && held) {
      cause = CheckCause::none;  // by the VM itself
    }
    if (cause == CheckCause::missing && may_be_activated(need)) cause = CheckCause::undetermined;
    if (cause != CheckCause::none) conclusion.problems.push_back({key, cause, result.detail});
  }
  std::ranges::stable_sort(conclusion.problems, std::greater{}, &NeedProblem::cause);
  // libvirt may reject the XML because of another problem, such as a missing emulator.
  if (!conclusion.problems.empty() && conclusion.problems.front().cause > CheckCause::rejected) {
    std::erase_if(conclusion.problems,
                  [](const NeedProblem& problem) { return problem.cause == CheckCause::rejected; });
  }
  if (conclusion.problems.size() > kMaxNeedProblems) conclusion.problems.resize(kMaxNeedProblems);
  return conclusion;
}

void add_uplinks_and_validation(ReportReadiness::Vm& conclusion, const VmState& vm, NodeId self,
                                const Needs& needs, const Results& results) {
  // A restarted daemon validates everything again, but the earlier results of this boot hold.
  const bool is_unvalidated = is_check_pending(vm, self) || vm.readiness.validating.contains(self);
  std::size_t networks = 0;
  for (const auto& [key, need] : needs) {
    const ResourceResult& result = results.at(key);
    if (result.validating && is_unvalidated) conclusion.validating = true;
    if (!has_uplink_check(need)) continue;
    // All nodes must choose the same ones, whatever their results are.
    if (++networks <= kMaxUplinks && result.uplink) conclusion.uplinks[key] = *result.uplink;
  }
}

bool finds_different_storage(const VmState& vm, NodeId self, const Need& need,
                             const ResourceResult& result) {
  return storage_cause(vm, self, vm.readiness.storage, need, result) ==
         CheckCause::different_storage;
}

DiskFiles changed_files(const ClusterState& state, const VmState& vm, NodeId self,
                        const Results& results) {
  DiskFiles changed;
  const DomainFacts* domain = effective_domain(state, vm);
  if (domain == nullptr || reference_node(vm) != self) return changed;
  for (const auto& [key, device] : domain->devices) {
    for (const Need& need : device.needs) {
      const auto result = results.find(key_of(need));
      if (result == results.end() || !result->second.file) continue;
      // An entry that `apply` would drop again must not be reported without end.
      const KnownDisk* disk = find_disk(vm.disks.known, device.writes);
      if (disk == nullptr) continue;
      const auto logged = vm.disks.files.find(digest_of(disk->source));
      if (disk->was_removed || logged == vm.disks.files.end() ||
          logged->second != *result->second.file) {
        changed[digest_of(disk->source)] = *result->second.file;
      }
    }
  }
  return changed;
}

bool are_aliases_reported(const ReportReadiness::Vm& conclusion, const VmState& vm, NodeId self) {
  return vm.readiness.aliases.get(self) == conclusion.aliases;
}

bool is_reported(const ReportReadiness::Vm& conclusion, const VmState& vm, NodeId self) {
  if (!conclusion.files.empty()) return false;
  if (conclusion.uses) return false;
  if (conclusion.storage || !are_aliases_reported(conclusion, vm, self)) return false;
  if (conclusion.validating != vm.readiness.validating.contains(self)) return false;
  if (conclusion.uplinks != reported_uplinks(vm.readiness, self)) return false;
  if (conclusion.problems.empty()) return readiness_on(vm, self) == Readiness::ready;
  const NeedProblems& logged = vm.readiness.unready.get(self);
  return std::ranges::equal(conclusion.problems, logged, [](const auto& a, const auto& b) {
    return a.need == b.need && a.cause == b.cause;
  });
}

}  // namespace clusterd
