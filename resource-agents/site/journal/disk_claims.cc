#include "resource-agents/site/journal/disk_claims.h"

#include <fmt/core.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <optional>
#include <vector>

#include "clusterd/os/file.h"
#include "resource-agents/block/image/overlay.h"

namespace clusterd::site {
namespace {

constexpr std::size_t kMaxSpareDisks = 64;

// Returns the target whose content is at `location`, if there is one.
std::optional<std::string> occupant_of(const JournalContent& content, const std::string& location) {
  for (const auto& [target, claim] : content.record.claims) {
    if (claim.location == location && has_content(content, target)) return target;
  }
  return std::nullopt;
}

Error occupied_location(const std::string& location, const std::string& target) {
  return Error{fmt::format("{} still is the replica of the disk {}", location, target)};
}

void add_spare(ReplicaRecord& record, const DiskClaim& claim) {
  std::erase_if(record.spare, [&](const auto& other) { return other.location == claim.location; });
  record.spare.push_back(claim);
  if (record.spare.size() > kMaxSpareDisks) record.spare.erase(record.spare.begin());
}

// Gives the file of `from` a second name. Returns false if that name is taken by another file, or
// if the file system cannot do this.
Result<bool> link_disk(const block::DiskImage& from, const std::string& to) {
  const block::ActingAs acting(from.user);
  std::error_code absent;
  if (::link(from.path.c_str(), to.c_str()) != 0 &&
      (std::filesystem::is_symlink(to, absent) ||
       !std::filesystem::equivalent(from.path, to, absent))) {
    return false;
  }
  const Status synced = sync_directory_of(to);
  return synced ? Result<bool>(true) : synced.error();
}

void set_path(ReplicaDisk& disk, const std::string& path) {
  disk.identity.location = disk.image.path = path;
  disk.image.options["file"]["filename"] = path;
}

}  // namespace

Error missing_replica_disk(const std::string& location, const std::string& journal) {
  return Error{fmt::format(
      "the replica disk {} is missing. If it is lost, remove {} and the VM's other replica disks",
      location, journal)};
}

Status DiskClaims::provide(const std::string& target, const ReplicaDisk& disk,
                           std::uint64_t size) const {
  const auto occupant = occupant_of(journal_.content(), disk.identity.location);
  if (occupant && *occupant != target) return occupied_location(disk.identity.location, *occupant);
  return prepare(disk, size, [&] { return assign(target, disk.identity); });
}

Status DiskClaims::follow(const ReplicaDisks& declared) const {
  if (Status removed = remove_spare_files(); !removed) return removed;
  for (const auto& [target, disk] : declared) {
    const JournalContent content = journal_.content();
    const auto claim = content.record.claims.find(target);
    if (claim == content.record.claims.end() || claim->second.location == disk.identity.location ||
        !has_content(content, target) || content.record.outdated.contains(target)) {
      continue;
    }
    // Two disks may have exchanged their locations.
    const auto occupant = occupant_of(content, disk.identity.location);
    Status done = occupant ? move_aside(*occupant) : ok_status();
    if (done) done = move(target, disk);
    if (!done) {
      return done.error().in(
          fmt::format("cannot move the replica of {} to {}", target, disk.identity.location));
    }
  }
  return ok_status();
}

// Makes `disk` an image of `size` bytes with any content. Calls `claim` before it writes to a file.
Status DiskClaims::prepare(const ReplicaDisk& disk, std::uint64_t size,
                           const std::function<Status()>& claim) const {
  if (Status made = provide_parent(context_.session, plan_, disk.identity.location); !made)
    return made;
  if (const auto fits = block::check_destination(disk.destination(true), size); !fits) {
    return fits.error();
  }
  const ReplicaRecord current = journal_.record();
  const DiskClaim* claimed = find_claim(current, disk.identity);
  if (claimed == nullptr) return create_replica_disk(context_, disk, size, claim);
  if (*claimed != disk.identity) {
    const Status created = block::create_image(context_, disk.destination(true), size);
    return created ? claim() : created;
  }
  const auto prepared = block::prepare_destination(context_, disk.destination(true), size);
  return prepared ? claim() : prepared.error();
}

// Makes `claim` the only one on its location. The target's former disk becomes a spare one.
Status DiskClaims::assign(const std::string& target, const DiskClaim& claim) const {
  const Status saved = journal_.change_record([&](ReplicaRecord& next) {
    if (next.claims.contains(target)) add_spare(next, next.claims.at(target));
    std::erase_if(next.spare, [&](const auto& other) { return other.location == claim.location; });
    std::erase_if(next.claims,
                  [&](const auto& other) { return other.second.location == claim.location; });
    next.claims[target] = claim;
  });
  // A spare file may be another name of a claimed one, so it must not be reused.
  return saved ? remove_spare_files() : saved;
}

Result<ReplicaDisk> DiskClaims::open(const DiskClaim& claim) const {
  const auto disks = block::writable_disks(claim.definition);
  if (disks.empty()) return Error{"the journal does not describe " + claim.location};
  const auto image =
      block::find_disk_image(context_.session, claim.definition, disks.front().target);
  if (!image) return image.error();
  // The operator may have removed the former location from allow_paths.
  if (plan_.declaration.received && allows_path(plan_.site, claim.location)) {
    const Status allowed = check_allowed(context_.session, plan_.site, claim.location, false);
    if (!allowed) return allowed.error();
  }
  ReplicaDisk disk{image.value(), claim};
  if (!disk.image.path.empty()) set_path(disk, claim.location);  // it may have been moved aside
  return disk;
}

Status DiskClaims::move(const std::string& target, const ReplicaDisk& to) const {
  const JournalContent content = journal_.content();
  const auto opened = open(content.record.claims.at(target));
  if (!opened) return opened.error();
  const ReplicaDisk& from = opened.value();
  if (!block::destination_exists(context_, from.destination(true))) {
    // Without a recovery point, the journal can begin again.
    if (!content.oldest_time()) return ok_status();
    return missing_replica_disk(from.identity.location, path_);
  }
  // At the VM's home site, the former disk is the operator's.
  const bool is_overlay = from.lists_backing_chain();
  if (plan_.declaration.received && !is_overlay && from.identity.format == to.identity.format &&
      from.destination(true).is_file() && to.destination(true).is_file()) {
    if (Status made = check_allowed(context_.session, plan_.site, to.identity.location, true);
        !made)
      return made;
    const auto linked = link_disk(from.image, to.image.path);
    if (!linked) return linked.error();
    if (linked.value()) return assign(target, to.identity);
  }
  const Status copied = copy(target, from, to);
  return copied ? assign(target, to.identity) : copied;
}

Status DiskClaims::move_aside(const std::string& target) const {
  const auto opened = open(journal_.record().claims.at(target));
  if (!opened) return opened.error();
  ReplicaDisk disk = opened.value();
  const Error occupied = occupied_location(disk.identity.location, target);
  if (!plan_.declaration.received || !disk.destination(true).is_file()) return occupied;
  // The end of the name stays, because it determines which format the other site may declare.
  std::filesystem::path aside = disk.image.path;
  aside.replace_filename("moved-" + aside.filename().string());
  const auto linked = link_disk(disk.image, aside);
  if (!linked || !linked.value()) return linked ? occupied : linked.error();
  set_path(disk, aside);
  return assign(target, disk.identity);
}

Status DiskClaims::copy(const std::string& target, const ReplicaDisk& from,
                        const ReplicaDisk& to) const {
  const JournalContent content = journal_.content();
  const auto source = block::inspect_image(context_, from.image);
  if (!source) return source.error();
  // A device may be larger than the disk. Every later application of deltas sets the size again if
  // it differs from that of the base.
  const DiskSizes& written = content.at(std::min(content.record.touched, content.last())).disks;
  const std::uint64_t size =
      std::min(source.value().size, written.contains(target) ? written.at(target) : kDeltaBlock);
  std::uint64_t largest = size;
  for (std::uint64_t number = content.first(); number <= content.last(); ++number) {
    const DiskSizes& sizes = content.at(number).disks;
    if (sizes.contains(target)) largest = std::max(largest, sizes.at(target));
  }
  const auto reserve = [&] {
    return journal_.change_record([&](ReplicaRecord& next) { add_spare(next, to.identity); });
  };
  if (Status prepared = prepare(to, size, reserve); !prepared) return prepared;
  if (const auto fits = block::check_destination(to.destination(true), largest); !fits) {
    return fits.error();
  }
  // The two disks may need different users and secrets, so each has its own server.
  const auto reader = block::DiskServer::start(context_, from.image, {"--read-only"});
  if (!reader) return reader.error();
  auto started = block::DiskServer::start(context_, to.image, {"--discard=unmap"});
  if (!started) return started.error();
  block::DiskServer writer = std::move(started).value();
  block::DiskImage part;
  part.options = {{"driver", "raw"}, {"size", size}, {"file", reader.value().as_image().options}};
  const auto copied = block::run_qemu_img(
      context_, part, "convert",
      {"-n", "-t", "writeback", "-O", "nbd", part.name(), writer.as_image().name()});
  return copied ? writer.stop() : copied.error();
}

// Devices and RBD images stay spare, and so do the disks at a VM's home site.
Status DiskClaims::remove_spare_files() const {
  if (!plan_.declaration.received) return ok_status();
  const ReplicaRecord current = journal_.record();
  for (const DiskClaim& claim : current.spare) {
    if (!claim.location.starts_with('/') || claim.location.starts_with("/dev/")) continue;
    const auto disk = open(claim);
    if (!disk) return disk.error();
    {
      const block::ActingAs acting(disk.value().image.user);
      if (::unlink(claim.location.c_str()) == 0) {
        if (Status synced = sync_directory_of(claim.location); !synced) return synced;
      } else if (errno != ENOENT) {
        return system_error("cannot remove the former replica disk " + claim.location, errno);
      }
    }
    Status saved =
        journal_.change_record([&](ReplicaRecord& next) { std::erase(next.spare, claim); });
    if (!saved) return saved;
  }
  return ok_status();
}

}  // namespace clusterd::site
