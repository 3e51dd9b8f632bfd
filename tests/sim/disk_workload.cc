#include "tests/sim/disk_workload.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include "tests/sim/devices.h"

namespace clusterd::sim {
namespace {

// They overlap with those of Nemesis::device_changes(), so that declarations and virsh interfere.
// A change of hdb waits for a restart.
constexpr const char* kTargets[] = {"vda", "vdb", "vdc", "hdb"};

std::string any_target(Prng& prng) {
  return kTargets[prng.below(std::size(kTargets))];
}

// Precondition: `disks` is not empty.
std::string any_target_of(const SimDiskSources& disks, Prng& prng) {
  return std::next(disks.begin(), static_cast<std::ptrdiff_t>(prng.below(disks.size())))->first;
}

// Returns a new image, one that the VM had before, or one whose path both sites may use.
std::string any_image(SimBackupWorld& images, const VmState& vm, Prng& prng) {
  const std::vector<KnownDisk>& known = vm.disks.known.disks;
  if (!known.empty() && prng.chance(300)) {
    // The record of a missing or replaced disk has a placeholder instead of a path.
    const std::string& source = known[prng.below(known.size())].source;
    if (source.starts_with('/')) return source;
  }
  std::string source =
      "/san/" + vm.name + "." + (prng.chance(300) ? "archive" : std::to_string(prng.next()));
  // A replica may have been moved from this path. A new file would differ only in its inode.
  if (!images.disks.contains(source) && find_disk(vm.disks.known, source) != nullptr) {
    source += std::to_string(prng.next());
  }
  if (!images.disks.contains(source) && prng.chance(700)) images.fill(source);
  images.image(source);
  return source;
}

void place_disk(RunningDevices& devices, const std::string& target, const std::string& source) {
  devices.erase(disk_key(target));
  if (!source.empty()) devices[disk_key(target)] = simulated_device(disk_key(target), source);
}

void edit_devices(RunningDevices& devices, SimBackupWorld& images, const VmState& vm, Prng& prng) {
  SimDiskSources disks = disks_of(devices);
  const std::uint64_t kind = disks.empty() ? 0 : prng.below(8);
  const std::string target = any_target(prng);
  if (kind < 3) {  // an addition or a replacement
    const std::string source = any_image(images, vm, prng);
    if (!has_disk(devices, source)) place_disk(devices, target, source);
  } else if (kind < 5) {  // another target, or a swap
    const std::string other = any_target_of(disks, prng);
    place_disk(devices, other, disks[target]);
    place_disk(devices, target, disks[other]);
  } else if (kind < 7) {
    if (disks.size() > 1) place_disk(devices, any_target_of(disks, prng), "");
  } else if (devices.erase("interface/1") == 0) {
    devices["interface/1"] = simulated_device("interface/1", "br2");
  }
}

}  // namespace

void draw_disks(SimOptions& sim, std::uint64_t seed) {
  if (!Prng(seed).chance(600)) return;
  sim.adjust = [before = std::move(sim.adjust), seed](Declarations& all) {
    if (before) before(all);
    Prng prng(seed + 1);
    for (const auto& [name, vm] : all.vms.edit_all()) {
      declare_image(all, name, "/san/" + name);
      for (const std::string target : {"vdb", "hdb"}) {
        if (prng.chance(300)) declare_image(all, name, "/san/" + name + "." + target, target);
      }
    }
  };
}

void change_disks(SimCluster& cluster, VmId vm, Prng& prng) {
  const std::vector<NodeId> active = cluster.active_nodes();
  if (active.empty()) return;
  const SimNode& via = cluster.node(active[prng.below(active.size())]);
  const Configuration& config = via.state().config;
  const std::string name = name_of(vm);
  if (!config.vms.contains(name) || config.vms.at(name).domain.signatures.empty()) return;
  // The operator edits an export of the VM, or a file that lacks the recorded changes.
  RunningDevices devices =
      prng.chance(600)
          ? next_devices(via.state(), vm)
          : devices_of(config.domain_xml.at(config.vms.at(name).domain.xml).text(), {});
  do {
    edit_devices(devices, cluster.env().world.backups, via.state().vms.at(vm), prng);
  } while (prng.chance(300));
  ApplyConfiguration change = redeclare(config, name, devices);
  VmDeclaration& declared = change.upsert.vms[name];
  // After a recovery, the new XML can equal the one that the point's has replaced.
  auto& expected = cluster.env().world.backups.expected;
  if (expected.contains(vm) && declared.domain.xml != config.vms.at(name).domain.xml) {
    std::set<Digest>& unchanged = expected.at(vm).declared;
    if (unchanged.size() > 1) unchanged.erase(declared.domain.xml);
  }
  const SimDiskSources disks = disks_of(devices);
  if (!disks.empty() && prng.chance(150)) {
    const std::string target = any_target_of(disks, prng);
    // A mirror has a size of its own, and the rejection would also drop the other changes.
    if (!disks.at(target).starts_with("/dev/"))
      declared.disk_sizes[target] = (1 + prng.below(1000)) << 30;
  }
  if (declared.policy.backup && prng.chance(300)) {
    std::set<std::string>& excluded = declared.policy.backup->exclude_disks;
    excluded.clear();
    if (prng.chance(700)) excluded.insert(any_target(prng));
  }
  if (prng.chance(50)) change.force_vms.insert(name);
  cluster.send(via.id(), std::move(change));
  if (prng.chance(200)) cluster.send(via.id(), VmCommand{name, VmCommandKind::restart, false});
}

void eject_disk(SimCluster& cluster, VmId vm, Prng& prng) {
  for (const NodeId id : cluster.env().world.active_on(vm)) {
    const SimDiskSources disks = disks_of(cluster.node(id).host().domains.at(vm).devices);
    if (disks.empty()) continue;
    cluster.node(id).hypervisor().change_device(vm, disk_key(any_target_of(disks, prng)), "");
  }
}

void DiskWorkload::plan(Schedule& schedule, SimTime begin, SimTime end) {
  using Act = void (*)(SimCluster&, VmId, Prng&);
  static constexpr std::pair<const char*, Act> kKinds[] = {{"change_disks", change_disks},
                                                           {"eject_disk", eject_disk}};
  Prng prng(cluster_.options().seed ^ 0x656a656374);
  for (const auto& kind : kKinds) {
    if (!prng.chance(700)) continue;
    const SimTime mean =
        std::chrono::seconds((kind.second == eject_disk ? 40 : 10) << prng.below(3));
    for (SimTime at = begin; (at += between(prng, SimTime(0), 2 * mean)) < end;) {
      schedule.add(at, kind.first, prng.next(), [this, act = kind.second](Prng& own) {
        const VmId vm = vm_id(static_cast<std::uint32_t>(own.below(cluster_.options().vms) + 1));
        if (!quiet_) act(cluster_, vm, own);
      });
    }
  }
}

}  // namespace clusterd::sim
