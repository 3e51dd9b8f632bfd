#include "clusterd/engine/admin/commands/state_size.h"

#include <algorithm>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/engine/data/backup/snapshot_jobs.h"
#include "clusterd/engine/kernel/failover_records.h"
#include "clusterd/engine/vm/firmware/records.h"
#include "clusterd/engine/vm/nfs/nfs_owners.h"
#include "clusterd/engine/vm/readiness/uplinks.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/model/limits.h"
#include "clusterd/notices/admin.h"

namespace clusterd {

// The part of the budget that is a sum over the declarations of the VMs and their XML.
struct DeclaredSize {
  Configuration config;      // that it was computed for
  std::size_t encoded = 0;   // the declarations and the XML themselves
  std::size_t bytes = 0;     // the run-time state, for any number of nodes
  std::size_t per_node = 0;  // the conclusions of one node about their readiness
  std::size_t probes = 0;
  std::size_t networks = 0;  // of all VMs, as far as their uplinks are compared
};

namespace {

constexpr std::size_t kMiB = 1024 * 1024;

// All allowances are in bytes. They leave little room for display text, because encode_state() can
// shorten that. tests/unit/engine/admin/commands/state_size.cc checks them against the encoding.
constexpr std::size_t kHistoryAllowance = kHistoryLimit * 512;
constexpr std::size_t kClusterAllowance = kMiB;  // the view, and failover records without VMs
// For host facts, undeclared domains, the power status and conditions.
constexpr std::size_t kNodeAllowance = 88 * 1024;
constexpr std::size_t kVmAllowance = 1432;       // two holders, an operation, a health reason
constexpr std::size_t kVmAllowancePerNode = 76;  // a failed start or migration, an avoid_until
constexpr std::size_t kDiskAllowance = 160;      // WatchedDisks, without credentials
constexpr std::size_t kTaskAllowance = 384;      // with its subject, and a shortened result
constexpr std::size_t kOutcomeAllowance = 384;   // of a backup job, without repository names
constexpr std::size_t kScanAllowance = 96;       // KnownPoints, without the repository's name
constexpr std::size_t kCheckAllowance = 64;      // RepositoryCheck
constexpr std::size_t kAcknowledgementAllowance =
    Acknowledgement::kMaxFingerprint + Acknowledgement::kMaxReason + 3 * limits::kName;
// A Mirror with its name, its task, the settings of a copy that is being moved, and two
// explanations of a failure for each copy.
constexpr std::size_t kMirrorAllowance = 2048 + kTaskAllowance + 4 * kMirrorProblemLimit;
// A FaultTolerance with its task and a problem, and the compressed XML of its run.
constexpr std::size_t kPairAllowance = 2048 + kTaskAllowance + limits::kDetail + 16 * 1024;
// A VM is assumed to have a failed start on at most this many nodes at a time.
constexpr std::size_t kMaxFailedNodes = 32;
// The nodes are assumed to reach at most this many different conclusions about a VM's readiness.
constexpr std::size_t kMaxConclusions = 32;

std::size_t drill_allowance(const Configuration& config, std::size_t nodes) {
  std::size_t proofs = 2 * nodes + 1;
  for (const auto& [name, node] : config.nodes) {
    for (const auto& level : node.fencing) proofs += level.size();
  }
  return kDrillSetupLimit + proofs * (kDrillFailureLimit + 2 * limits::kName);
}

std::size_t vm_allowance(std::size_t nodes) {
  return kVmAllowance + kVmAllowancePerNode * std::min(nodes, kMaxFailedNodes) + kFailoverEntry;
}

// With its entry in DiskRecord::files.
std::size_t known_size(const KnownDisk& disk) {
  return encoded_size(disk) + 2 * sizeof(Digest);
}

// The known disks that the VM's present declaration may not account for.
std::size_t undeclared_disks_size(const VmState& vm) {
  std::size_t size = 0;
  for (const KnownDisk& disk : vm.disks.known.disks) {
    if (!disk.expected || disk.awaited || vm.tombstone || !vm.definition.changes.empty()) {
      size += known_size(disk);
    }
  }
  return size;
}

// The part of a declaration that the run-time state repeats.
std::size_t repeated_size(const Configuration& config, const VmDeclaration& vm) {
  std::size_t size =
      encoded_size(exclusive_disks(vm.domain.devices)) + encoded_size(vm.domain.signatures);
  for (const auto& [key, device] : vm.domain.devices) {
    if (!device.writes.empty()) size += kDiskAllowance + encoded_size(device.needs);
  }
  for (const auto& [key, device] : vm.domain.signatures) {
    if (device.written) size += known_size({{}, device.source, key});
  }
  if (const auto* backup = effective_value(config, vm, &VmPolicy::backup)) {
    size += encoded_size(backup->exclude_disks);
  }
  if (const auto* needs = effective_value(config, vm, &VmPolicy::requires_)) {
    size += encoded_size(*needs) + needs->size() * encoded_size(CorrelatedFailure{});
  }
  if (const auto* health = effective_value(config, vm, &VmPolicy::health)) {
    for (const Probe& probe : health->probes) size += encoded_size(probe.name);
  }
  return size;
}

// Release 0.1.0 must get the same result, and does not know the members of later levels.
std::size_t declaration_size(const VmDeclaration& vm) {
  CountingSink counter;
  LevelSink sink(counter, 2U);
  write(sink, vm);
  return counter.total;
}

// Returns the contribution of one VM to DeclaredSize::bytes and DeclaredSize::per_node.
std::pair<std::size_t, std::size_t> size_of_vm(const Configuration& config, const std::string& name,
                                               const VmDeclaration& vm) {
  std::size_t bytes = 2 * name.size() + repeated_size(config, vm);
  if (const bool* pair = effective_value(config, vm, &VmPolicy::fault_tolerant); pair && *pair) {
    bytes += kPairAllowance;
  }
  std::size_t needs = vm.domain.needs.size();
  for (const auto& [key, device] : vm.domain.devices) {
    needs += device.needs.size();
    if (std::ranges::any_of(device.needs, needs_same_storage)) bytes += kMaxDiskDirectory;
  }
  if (needs == 0) return {bytes, 0};
  // Its storage reference, and the conclusions of each node without their details.
  bytes += vm.domain.devices.size() * (sizeof(Digest) + encoded_size(StorageIdentity{}));
  return {bytes, 8 + std::min(needs, kMaxNeedProblems) * encoded_size(NeedProblem{})};
}

std::size_t count_probes(const Configuration& config, const VmDeclaration* vm) {
  const auto* health = vm == nullptr ? nullptr : effective_value(config, *vm, &VmPolicy::health);
  return health == nullptr ? 0 : health->probes.size();
}

std::size_t count_networks(const VmDeclaration* vm) {
  if (vm == nullptr) return 0;
  auto count = std::ranges::count_if(vm->domain.needs, has_uplink_check);
  for (const auto& [key, device] : vm->domain.devices) {
    count += std::ranges::count_if(device.needs, has_uplink_check);
  }
  return std::min(static_cast<std::size_t>(count), kMaxUplinks);
}

// Starts from the memo of `config`, if that is for the same profiles.
DeclaredSize declared_size(const Configuration& config) {
  const auto& last = config.measured.last;
  DeclaredSize size = last && last->config.profiles == config.profiles ? *last : DeclaredSize();
  for_each_difference(size.config.vms, config.vms, [&](const auto& name, auto* old, auto* now) {
    const std::pair<std::size_t, std::size_t> none;
    const auto before = old == nullptr ? none : size_of_vm(config, name, *old);
    const auto after = now == nullptr ? none : size_of_vm(config, name, *now);
    if (old != nullptr) size.encoded -= encoded_size(name) + declaration_size(*old);
    if (now != nullptr) size.encoded += encoded_size(name) + declaration_size(*now);
    size.bytes += after.first - before.first;
    size.per_node += after.second - before.second;
    size.probes += count_probes(config, now) - count_probes(config, old);
    size.networks += count_networks(now) - count_networks(old);
  });
  for_each_difference(size.config.domain_xml, config.domain_xml, [&](Digest, auto* old, auto* now) {
    if (old != nullptr) size.encoded -= sizeof(Digest) + encoded_size(*old);
    if (now != nullptr) size.encoded += sizeof(Digest) + encoded_size(*now);
  });
  size.config = without_memos(config);
  return size;
}

// Returns the encoded size of `config`. It omits the members that a daemon of this cluster may not
// know, because all replicas must get the same result. Release 0.1.0 counts those of level 2.
std::size_t stored_size(const ClusterState& state, Configuration config) {
  const std::size_t vms = declared_size(config).encoded;
  config.vms.clear();
  config.domain_xml.clear();
  CountingSink counter;
  LevelSink sink(counter, std::max(state.feature_level, 2U));
  write(sink, config);
  return counter.total + vms;
}

// A VM that may be active keeps its old disks, and its record (tombstone) if it is deleted.
std::size_t retained_size(const ClusterState& state, const Configuration& config,
                          std::size_t nodes) {
  std::map<VmId, const VmDeclaration*> declared;
  for (const auto& [name, vm] : config.vms) declared.emplace(vm.domain.uuid, &vm);
  std::size_t size = 0;
  for (const auto& [id, vm] : state.vms) {
    if (!vm.definition.changes.empty()) size += encoded_size(vm.definition);
    size += undeclared_disks_size(vm);
    if (vm.holders.empty() && !vm.stale_target && !vm.hold) continue;
    const auto found = declared.find(id);
    if (found == declared.end()) size += vm_allowance(nodes) + 2 * vm.name.size();
    const auto counted = found == declared.end() ? std::set<std::string>()
                                                 : exclusive_disks(found->second->domain.devices);
    for (const std::string& disk : vm.definition.disks) {
      if (!counted.contains(disk)) size += encoded_size(disk);
    }
  }
  return size;
}

// An upper bound for retained_size() that needs no declaration of an unchanged VM.
std::size_t retained_bound(const ClusterState& state, const Configuration& config,
                           std::size_t nodes) {
  const std::size_t tombstone = vm_allowance(nodes) + 2 * limits::kName;
  std::size_t size = 0;
  for_each_difference(state.config.vms, config.vms, [&](const std::string&, auto* old, auto*) {
    if (old != nullptr) size += tombstone;
  });
  for (const auto& [id, vm] : state.vms) {
    if (!vm.definition.changes.empty()) size += encoded_size(vm.definition);
    size += undeclared_disks_size(vm);
    size += encoded_size(vm.definition.disks) + (vm.tombstone ? tombstone : 0);
  }
  return size;
}

// The outcomes of each VM and repository, the open jobs and the finished ones.
std::size_t backup_allowance(const Configuration& config) {
  if (config.repositories.empty()) return 0;
  std::size_t longest = 0;
  for (const auto& [name, repository] : config.repositories) {
    longest = std::max(longest, name.size());
  }
  const std::size_t outcome = kOutcomeAllowance + 2 * longest;
  std::size_t size =
      (kQueuedJobLimit + kEndedTaskLimit) * outcome + kQueuedJobLimit * kTaskAllowance +
      encoded_size(config.repositories) +
      config.repositories.size() * (7 * outcome + config.nodes.size() * kCheckAllowance);
  std::size_t most_names = 0;
  for (const auto& [name, vm] : config.vms) {
    std::size_t names = 64;  // the checks of the boot and of the guest agent
    if (const auto* health = effective_value(config, vm, &VmPolicy::health)) {
      for (const Probe& probe : health->probes) names += probe.name.size() + 16;
    }
    most_names = std::max(most_names, names);
    if (backup_policy(config, vm) != nullptr)
      size += 6 * outcome + 2 * names + 2 * (kScanAllowance + longest);
  }
  return size + kEndedTaskLimit * most_names;
}

// The view of each site, which that site can make as large as validation allows, and the plans.
std::size_t ownership_allowance(const Configuration& config) {
  constexpr std::size_t kViewAllowance =
      2 * kMaxRecoveryPlans * (limits::kName + 64) + kMaxSiteViewVms * 18 + 2 * kSiteDetailLimit;
  constexpr std::size_t kPlanAllowance = 4096;   // with two notices that name VMs
  constexpr std::size_t kMemberAllowance = 128;  // with an error, which is display text
  std::size_t size = config.sites.size() * kViewAllowance;
  for (const auto& [name, plan] : config.recovery_plans) {
    size += kPlanAllowance + plan.vms.size() * kMemberAllowance;
  }
  return size;
}

// The records with those of the open jobs, the jobs, and the result of each node for each storage.
std::size_t volume_allowance(const Configuration& config, std::size_t nodes) {
  if (config.storage.empty()) return 0;
  constexpr std::size_t kAccessAllowance = kVolumeDetailLimit + 128;
  return kVolumeRecordsLimit + kMaxVolumeJobs * (kVolumeOrderLimit + 4 * limits::kDetail) +
         nodes * config.storage.size() * kAccessAllowance;
}

// All state that feature level 4 has added. Lower levels must keep their result.
std::size_t level_4_allowance(const Configuration& config, const DeclaredSize& declared,
                              std::size_t nodes) {
  constexpr std::size_t kGuestAllowance = 80;     // GuestRecord, without its probes
  constexpr std::size_t kRecoveryAllowance = 28;  // in a failover record, or in a recovery plan
  constexpr std::size_t kBackupAllowance = 128;   // automatic tests, and ReadBack in each outcome
  // A larger set of nodes is packed into less than this.
  const std::size_t node_set = 8 + sizeof(NodeId) * std::min<std::size_t>(nodes, 64);
  const std::size_t readiness = 4 + sizeof(Digest) + node_set;
  std::size_t size = nodes * (kRunFailureDetail + 32 * (kMaxRunFailures + 1));
  size += config.vms.size() * (kGuestAllowance + 2 * kRecoveryAllowance + readiness);
  size += declared.probes * sizeof(Digest) + declared.networks * (sizeof(Digest) + 2 * node_set);
  for (const auto& [name, plan] : config.recovery_plans) {
    size += plan.vms.size() * (kMaxFinalPointName + 24);  // FinalPoint
  }
  // NfsState, and the server of two disks of each VM.
  constexpr std::size_t kNfsAllowance = 2 * kMaxNfsText + 96;
  size += (nodes * kMaxNfsMounts + kMaxNfsReleases + kMaxNfsReplies) * kNfsAllowance;
  size += config.vms.size() * 48;
  if (!config.storage.empty()) size += kVolumeSurveysLimit + nodes * (kVolumeDetailLimit + 64);
  if (config.storage.size() > 1) size += kMaxDiskMoves * 4 * limits::kDetail;
  // The CPU features of each node and VM, for the 512 names that libvirt is about to reach.
  constexpr std::size_t kCpuAllowance = 120;
  size += (nodes + config.vms.size()) * kCpuAllowance + 512 * 24;
  size += nodes * (2 * kMaxUsedDevices + 1) * (kDeviceDetailLimit + 4);  // DeviceGuard
  // LiveChanges::domain_name, and ClusterState::former_names.
  constexpr std::size_t kFormerNameAllowance = 68;
  size += (config.vms.size() + 2 * kFormerNamesLimit) * kFormerNameAllowance;
  if (config.repositories.empty()) return size;
  return size + (config.vms.size() + kQueuedJobLimit + kEndedTaskLimit) * kBackupAllowance;
}

// The part of the budget that reads the state of no VM.
std::size_t declared_budget(const ClusterState& state, const Configuration& config) {
  const std::size_t nodes = std::max(state.nodes.size(), config.nodes.size());
  std::size_t size = kClusterAllowance + kHistoryAllowance + kOldFailoversAllowance +
                     kRecordedXmlLimit + kFormerDisksLimit + kFormerStorageLimit + kRestoresLimit +
                     (kEndedTaskLimit + kVmCommandTaskLimit + nodes) * kTaskAllowance +
                     nodes * kNodeAllowance + stored_size(state, config);
  if (!config.repositories.empty() || !config.sites.empty()) size += kChangeRecordsLimit;
  size += config.sites.size() * (10 * kMaxPemBytes + limits::kName + 192);  // their credentials
  size += kAdditionsLimit + kSnapshotMetadataLimit + config.mirrors.size() * kMirrorAllowance;
  size += volume_allowance(config, nodes) + Acknowledgement::kMaxCount * kAcknowledgementAllowance;
  size += drill_allowance(config, nodes);
  size += kDiskSnapshotsLimit + kSnapshotJobLimit * (kOutcomeAllowance + kTaskAllowance);
  size += backup_allowance(config) + ownership_allowance(config);
  size += (config.recovery_plans.size() + config.sites.size() * kMaxRefusedOffers) * 2 *
          kOfferNoticesSize;
  for (const auto& [name, plan] : config.recovery_plans) {
    size += plan.after_start.size() * (kSiteDetailLimit + 64);
    // Two results of tests, each with the names of the VMs and of their copies.
    size += 2 * (kOutcomeAllowance + 2 * encoded_size(plan.vms) + plan.vms.size() * 128);
  }
  // Every node may hold every resource, and each list of a VM adds to their order.
  std::set<std::vector<std::string>> lists;
  for (auto vm = config.vms.begin(); vm != config.vms.end() && !config.resources.empty(); ++vm) {
    const auto& names = resources_of(config, vm->second);
    if (names.empty()) continue;
    size += encoded_size(names);
    if (lists.insert(names).second) size += nodes * (names.size() - 1) * encoded_size(names);
  }
  for (const auto& [name, resource] : config.resources) {
    size += nodes * (encoded_size(name) + encoded_size(HeldResource{}) + kResourceProblemLimit);
  }
  const DeclaredSize declared = declared_size(config);
  const bool is_packed = state.feature_level >= kPackedLevel;
  const std::size_t conclusions = is_packed ? std::min(nodes, kMaxConclusions) : nodes;
  // In the worst case, no set of nodes is large enough to be packed.
  const std::size_t per_vm = vm_allowance(nodes) + (nodes - conclusions) * sizeof(NodeId);
  size += declared.bytes + conclusions * declared.per_node + config.vms.size() * per_vm;
  if (state.feature_level >= 4) size += level_4_allowance(config, declared, nodes);
  return size;
}

// `retained` is retained_size() or retained_bound().
std::size_t budget_with(const ClusterState& state, const Configuration& config,
                        decltype(retained_size)& retained) {
  const std::size_t nodes = std::max(state.nodes.size(), config.nodes.size());
  return declared_budget(state, config) + firmware_budget(state, config) +
         retained(state, config, nodes);
}

// Returns true if `next` needs no larger budget than the stored configuration, and false if only
// the states of all VMs can show that. Their part depends only on the domains and the nodes.
bool is_known_not_to_grow(const ClusterState& state, const Configuration& next) {
  bool same = state.config.nodes.size() == next.nodes.size();
  for_each_difference(state.config.vms, next.vms, [&](const std::string&, auto* old, auto* now) {
    same = same && old != nullptr && now != nullptr && old->domain == now->domain;
  });
  return same && declared_budget(state, next) <= declared_budget(state, state.config);
}

}  // namespace

void measure_declarations(Configuration& config) {
  config.measured.last = std::make_shared<const DeclaredSize>(declared_size(config));
}

std::size_t snapshot_budget(const ClusterState& state, const Configuration& config) {
  return budget_with(state, config, retained_size);
}

std::vector<Finding> check_state_limits(const ClusterState& state, const Configuration& next) {
  std::vector<Finding> findings;
  for_each_section([&](const auto& row) {
    const std::size_t after = (next.*row.stored).size();
    if (!row.limit || after <= std::max(*row.limit, (state.config.*row.stored).size())) return;
    findings.push_back({row.key, notice::state_entry_limit(after, *row.limit)});
  });
  const std::size_t stored = stored_size(state, next);
  if (stored > limits::kDeclarations && stored > stored_size(state, state.config)) {
    findings.push_back(
        {"vms", notice::state_size_limit(Bytes{stored}, Bytes{stored}, next.vms.size(),
                                         Bytes{limits::kDeclarations})});
    return findings;
  }
  // Without the memo, the comparison would cost more than it saves.
  if (state.config.measured.last && is_known_not_to_grow(state, next)) return findings;
  if (budget_with(state, next, retained_bound) <= limits::kSnapshot) return findings;
  const std::size_t needed = snapshot_budget(state, next);
  if (needed > limits::kSnapshot && needed > snapshot_budget(state, state.config)) {
    findings.push_back(
        {"vms", notice::state_size_limit(Bytes{needed}, Bytes{encoded_size(next)}, next.vms.size(),
                                         Bytes{limits::kSnapshot})});
  }
  return findings;
}

}  // namespace clusterd
