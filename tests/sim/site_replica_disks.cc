// The part of SimReplication that chooses and writes the images of a replica. It follows
// clusterd/site/journal/replica_places.cc, with the rules in model/data/own_disks.h.
#include <fmt/core.h>

#include <algorithm>

#include "clusterd/model/data/own_disks.h"
#include "tests/sim/cluster.h"
#include "tests/sim/devices.h"
#include "tests/sim/site_replication.h"

namespace clusterd::sim {
namespace {

std::map<std::string, KnownDisk> declared_disks(const ReplicatedVm& vm) {
  return identify_disks(vm.disks, signatures_of(devices_of(vm.xml, vm.changes)));
}

using Claims = decltype(SimSiteDisk::claims);

void rename_image(std::map<std::string, SimDisk>& images, const std::string& from,
                  const std::string& to) {
  if (auto image = images.extract(from)) images[to] = std::move(image.mapped());
}

bool has_disk_id(const PointDisks& layout, DiskId id) {
  return std::ranges::count(layout, id, &PointDisk::id) != 0;
}

}  // namespace

std::shared_ptr<const SimPointDisks> SimReplication::read_disks(const KnownDisks& known,
                                                                const RunningDevices& devices) {
  KnownDisks replicated = known;
  for (KnownDisk& disk : replicated.disks) disk.excluded = false;
  SimPointDisks point{
      disks_of_point(replicated, identify_disks(replicated, signatures_of(devices)), {}), devices,
      env_.world.backups.read(devices)};
  for (PointDisk& disk : point.layout) {
    if (disk.state == PointDiskState::stored) disk.size = point.guest.at(disk.target).size;
  }
  return std::make_shared<const SimPointDisks>(std::move(point));
}

// The images of an activated journal belong to the VM, until its operator gives them up.
void SimReplication::adopt_disks(VmId vm, const Receiver& receiver) {
  SimSiteDisk& own = site_.disk(vm);
  const bool is_home = !receiver.settings.declaration.received;
  if (own.activated && (is_home || receiver.vm.origin == ReplicaOrigin::created))
    own.claims.clear();
  for (const auto& entry : declared_disks(receiver.vm.vm)) {
    const KnownDisk& disk = entry.second;
    if (!was_live(receiver.settings, receiver.vm, disk)) continue;
    std::erase_if(own.claims, [&](const auto& claim) { return claim.second == disk.source; });
    own.claims[disk.id] = disk.source;
  }
}

std::optional<std::string> SimReplication::place_disks(VmId vm, const Receiver& receiver,
                                                       const SimPointDisks& point) {
  SimSiteDisk& own = site_.disk(vm);
  auto& images = env_.world.backups.disks;
  const auto declared = declared_disks(receiver.vm.vm);
  for (const PointDisk& disk : point.layout) {
    if (disk.state != PointDiskState::stored) continue;
    const auto claim = own.claims.find(disk.id);
    const auto other = declared.find(disk.target);
    const KnownDisk* same = own_disk(receiver.settings, receiver.vm, declared, disk.id);
    std::string place;
    if (same != nullptr) {
      place = same->source;
    } else if (receiver.settings.declaration.received) {
      place = point.devices.at(disk_key(disk.target)).signature.source;
    } else if (other != declared.end() && !has_disk_id(point.layout, other->second.id) &&
               !images.contains(other->second.source)) {
      place = other->second.source;
    } else {
      place = claim != own.claims.end() ? claim->second
                                        : fmt::format("/san/{}-{}-{}", name_of(vm),
                                                      to_string(disk.id), receiver.vm.term.value);
    }
    if (claim != own.claims.end() && claim->second == place) continue;
    const auto occupant = std::ranges::find(own.claims, place, &Claims::value_type::second);
    if (occupant != own.claims.end()) {
      occupant->second += "-moved-" + to_string(occupant->first);
      if (same == nullptr) rename_image(images, place, occupant->second);
    } else if (same == nullptr && images.contains(place)) {
      // The guest was switched at this site, which has left the former image behind.
      if (claim != own.claims.end() && receiver.vm.live_disks.contains(claim->second)) continue;
      own.in_the_way.insert(place);
      return place + " exists, and is not the replica of " + disk.target;
    }
    if (claim != own.claims.end() && receiver.settings.declaration.received && same == nullptr) {
      rename_image(images, claim->second, place);
    }
    own.claims[disk.id] = place;
    env_.world.backups.image(place);
  }
  return std::nullopt;
}

void SimReplication::write_disks(VmId vm, const Receiver& receiver, const SimPointDisks& point) {
  for (const PointDisk& disk : point.layout) {
    if (disk.state != PointDiskState::stored) continue;
    site_.write_replica(vm, site_.disk(vm).claims.at(disk.id), point.guest.at(disk.target),
                        receiver.vm.origin != ReplicaOrigin::created);
  }
}

void SimReplication::recover_disks(VmId vm, const Receiver& receiver, const SimPointDisks& point,
                                   bool planned) {
  write_disks(vm, receiver, point);
  SimSiteDisk& own = site_.disk(vm);
  RecoveredVm& recovered = own.recovered = {};
  for (const PointDisk& disk : point.layout) {
    if (disk.state == PointDiskState::missing) recovered.missing.push_back(disk);
    if (disk.state != PointDiskState::stored) continue;
    const std::string& source = own.claims.at(disk.id);
    recovered.disks[disk_key(disk.target)] = simulated_device(disk_key(disk.target), source);
    recovered.ids[source] = disk.id;
  }
  const ReplicatedVm& standby = receiver.vm.vm;
  SimExpectedDisks expected{
      "a recovery point", {point.guest.begin(), point.guest.end()}, {digest_of(standby.xml)}};
  if (planned) {
    const bool is_home = !receiver.settings.declaration.received;
    expected.kind = is_home ? SimRecovery::failback : SimRecovery::switchover;
  } else {
    const bool lags = site_.peer().disk(vm).delta_lags;
    expected.kind = lags ? SimRecovery::lagging_failover : SimRecovery::failover;
  }
  const auto& vms = site_.cluster().node(host_.id).state().config.vms;
  if (receiver.settings.declaration.received && vms.contains(standby.name)) {
    DomainFacts& domain = recovered.domain.emplace(vms.at(standby.name).domain);
    recovered.xml = declare_devices(domain, standby.name, point.devices);
    expected.declared.insert(domain.xml);
  }
  env_.world.backups.expected[vm] = std::move(expected);
  SimLatestDevices& latest = env_.world.latest_devices[vm];
  latest.successors.clear();
  latest.switched.clear();
  latest.ejected.clear();
}

}  // namespace clusterd::sim
