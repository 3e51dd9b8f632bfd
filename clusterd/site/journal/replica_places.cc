#include "clusterd/site/journal/replica_places.h"

#include <fmt/core.h>

#include <algorithm>
#include <filesystem>
#include <optional>

#include "clusterd/domain/domain.h"
#include "clusterd/domain/recovered_domain.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/domain/standby_domain.h"
#include "clusterd/model/data/own_disks.h"
#include "clusterd/notices/render.h"
#include "clusterd/site/journal/disk_claims.h"
#include "clusterd/site/journal/rules/journal_rules.h"
#include "resource-agents/block/capture/bitmap_anchor.h"

namespace clusterd::site {
namespace {

// Marking the zeros of a large image is expensive, and no chain can belong to a disk without one.
Result<ReplicaDisk> hiding_chain_if(bool has_chain, Result<ReplicaDisk> place) {
  if (!place) return place;
  ReplicaDisk disk = std::move(place).value();
  disk.hides_chain = has_chain;
  return disk;
}

// The standby domain has no chain, but an operator may declare the home site's XML in its place.
bool lists_chain(const std::string& xml, const std::string& target) {
  const Signatures devices = domain::read(xml).facts.signatures;
  const DeviceSignature* disk = find_device(devices, std::string(kDiskKey) + target);
  return disk == nullptr ||
         (disk->details.contains("backing1") && !disk->details.at("backing1").empty());
}

Result<ReplicaDisk> mapped_place(const ReplicaJob& job, const std::string& xml,
                                 const std::string& target) {
  const domain::StandbyDomain standby =
      domain::standby_domain(job.vm.vm.name, xml, job.plan.declaration, job.plan.site);
  const auto disks = block::writable_disks(standby.xml);
  if (std::ranges::find(disks, target, &block::WritableDisk::target) != disks.end()) {
    return hiding_chain_if(lists_chain(xml, target),
                           find_replica_disk(job.context.session, job.plan, standby.xml, target));
  }
  return Error{standby.problems.empty() ? "it is invalid" : render(standby.problems.front())};
}

// Fails if a snapshot at this site has put the replica `claim` on top of the file `path`, so that
// it cannot move there. Only the image's header may show that.
Status check_not_backing_file(const ReplicaJob& job, const DiskClaim& claim,
                              const std::string& path) {
  if (claim.location == path) return ok_status();
  // DiskClaims::move() deals with a replica that cannot be found.
  const auto disk = DiskClaims(job).open(claim);
  if (!disk || !block::destination_exists(job.context, disk.value().destination(true))) {
    return ok_status();
  }
  const auto files = block::find_backing_files(job.context, disk.value().image);
  if (!files) return files.error();
  if (std::ranges::count(files.value(), path) == 0) return ok_status();
  return Error{path + " is a backing file of the replica"};
}

// Returns whether `place` has data that no disk claims, as does the source of a block copy.
bool is_left_behind(const ReplicaJob& job, const ReplicaRecord& record, const ReplicaDisk& place) {
  const auto is_there = [&](const auto& claim) {
    return claim.second.location == place.identity.location;
  };
  if (std::ranges::any_of(record.claims, is_there)) return false;
  const DiskClaim* spare = find_claim(record, place.identity);
  return (spare == nullptr || spare->is_precious) && !check_disk_unused(job.context, place);
}

// A device or an RBD image cannot be moved aside. The points of its occupant expire only while
// newer ones arrive, so a disk that has a replica elsewhere must not wait for it.
bool is_occupied_device(const ReplicaJob& job, const ReplicaRecord& record, const std::string& id,
                        const ReplicaDisk& place) {
  if (place.destination(true).is_file() || !job.journal.has_content(id)) return false;
  return std::ranges::any_of(record.claims, [&](const auto& other) {
    return other.first != id && other.second.location == place.identity.location &&
           job.journal.needs_replica(other.first);
  });
}

// Returns the disk that is declared under the target of `disk`, if the point does not have that one
// too, and if it has no data.
std::optional<ReplicaDisk> unused_place(const ReplicaJob& job, const DeclaredVm& declared,
                                        const PointDisks& layout, const PointDisk& disk) {
  const auto other = declared.disks.find(disk.target);
  if (other == declared.disks.end() ||
      std::ranges::find(layout, other->second.id, &PointDisk::id) != layout.end()) {
    return std::nullopt;
  }
  const auto place = find_replica_disk(job.context.session, job.plan, declared.xml, disk.target);
  if (!place || !check_disk_unused(job.context, place.value())) return std::nullopt;
  return place.value();
}

// The other site chooses neither the directory nor the name, which no earlier term has used.
Result<ReplicaDisk> place_beside(const ReplicaJob& job, const DeclaredVm& declared,
                                 const PointFiles& files, const PointDisk& disk) {
  if (encrypted_disks(domain::read(files.domain).facts.devices).contains(disk.target)) {
    return Error{"it is encrypted"};
  }
  for (const auto& [target, other] : declared.disks) {
    if (!other.source.starts_with('/') || other.source.starts_with("/dev/")) continue;
    const std::string path =
        std::filesystem::path(other.source)
            .replace_filename(fmt::format("{}-{}-{}.qcow2", job.vm.vm.name, to_string(disk.id),
                                          job.vm.term.value));
    const std::string image = domain::new_image(block::isolate_disk(declared.xml, target), path);
    return hiding_chain_if(false, find_replica_disk(job.context.session, job.plan, image,
                                                    block::writable_disks(image).front().target));
  }
  return Error{"the VM has no image file beside which it could be created"};
}

}  // namespace

Result<DeclaredVm> declared_vm(const KeptVm& vm) {
  const auto xml = domain::apply_changes(vm.vm.xml, vm.vm.changes);
  if (!xml) return xml.error();
  DeclaredVm declared{xml.value(), block::identified_disks(vm.vm.disks, xml.value())};
  std::erase_if(declared.disks, [](const auto& disk) { return disk.second.source.empty(); });
  return declared;
}

Result<ReplicaDisk> find_place(const ReplicaJob& job, const std::string& id,
                               const PointDisks& layout, const PointFiles& files) {
  const auto declared = declared_vm(job.vm);
  if (!declared) return declared.error();
  const DiskId disk_id = parse_disk_id(id).value_or(DiskId());
  const bool is_home = !job.plan.declaration.received;
  const ReplicaRecord record = job.journal.record();
  const auto claim = record.claims.find(id);
  if (const KnownDisk* own = own_disk(job.plan, job.vm, declared.value().disks, disk_id)) {
    auto found =
        find_replica_disk(job.context.session, job.plan, declared.value().xml, own->target);
    if (!found) return found;
    ReplicaDisk place = std::move(found).value();
    place.is_own = is_home;
    const bool is_free = claim == record.claims.end() ||
                         check_not_backing_file(job, claim->second, place.identity.location);
    return is_free ? Result<ReplicaDisk>(place) : DiskClaims(job).open(claim->second);
  }
  const auto disk = std::ranges::find(layout, disk_id, &PointDisk::id);
  const bool is_sent = disk != layout.end() && !files.is_local;
  Result<ReplicaDisk> place = Error{"no recovery point describes it"};
  if (is_sent && !is_home) place = mapped_place(job, files.domain, disk->target);
  const auto unused =
      is_sent && is_home ? unused_place(job, declared.value(), layout, *disk) : std::nullopt;
  // A device that only begins with zeros may have data, so it is the last resort.
  if (unused && !unused->identity.location.starts_with("/dev/")) place = *unused;
  if (place && is_foreign_disk(job.plan, place.value().identity)) {
    place = Error{place.value().identity.location + " belongs to another VM"};
  }
  if (place && claim != record.claims.end()) {
    const Status free = check_not_backing_file(job, claim->second, place.value().identity.location);
    if (!free) place = free.error();
  }
  if (place && claim != record.claims.end() && claim->second.is_precious &&
      is_left_behind(job, record, place.value())) {
    place = Error{place.value().identity.location + " has other data"};
  }
  if (place && is_occupied_device(job, record, id, place.value())) {
    place = Error{place.value().identity.location + " is the replica of another disk"};
  }
  if (place) return place;
  if (claim != record.claims.end() &&
      (is_home || allows_path(job.plan.site, claim->second.location))) {
    return DiskClaims(job).open(claim->second);
  }
  if (is_sent && is_home) {
    place = place_beside(job, declared.value(), files, *disk);
    if (place) return place;
    if (unused) return *unused;
  }
  const std::string target = disk != layout.end() ? disk->target : id;
  if (!is_home) return place.error().in("cannot place the replica of the disk " + target);
  return place.error().in(fmt::format(
      "this site has no disk for {0}. Declare its former disk again, or an unused one as {0}",
      target));
}

Result<RecoveredPoint> recovered_point(const KeptVm& vm, const PointDisks& layout,
                                       const PointFiles& files, const ReplicaDisks& disks) {
  std::map<std::string, std::string> images;
  for (const PointDisk& disk : layout) {
    if (disk.state != PointDiskState::stored) continue;
    const auto replica = disks.find(to_string(disk.id));
    if (replica == disks.end()) return Error{"the replica of the disk " + disk.target + " is lost"};
    images[disk.target] = replica->second.identity.definition;
  }
  auto devices = domain::recovered_disks(files.domain, images);
  if (!devices) return devices.error().in("the domain of the recovery point is invalid");
  RecoveredPoint point{{std::move(devices).value(), {}}, {}};
  for (const PointDisk& disk : layout) {
    if (disk.state == PointDiskState::missing) point.vm.missing.push_back(disk);
    if (disk.state != PointDiskState::stored) continue;
    point.vm.ids[point.vm.disks.at(std::string(kDiskKey) + disk.target).signature.source] = disk.id;
  }
  const Result<std::string> base = files.standby.empty()
                                       ? domain::apply_changes(vm.vm.xml, vm.vm.changes)
                                       : domain::renamed_domain(files.standby, vm.vm.name);
  if (!base) return base.error();
  const DomainFacts facts = domain::read(base.value()).facts;
  if (!files.standby.empty()) {
    point.vm.domain = facts;
    point.vm.xml = base.value();
  }
  auto xml =
      domain::apply_changes(base.value(), changes_for_disks(facts.signatures, point.vm.disks));
  if (!xml) return xml.error();
  point.xml = std::move(xml).value();
  return point;
}

}  // namespace clusterd::site
