#include "clusterd/site/journal/activation_check.h"

#include <fmt/core.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <vector>

#include "clusterd/base/units.h"
#include "clusterd/domain/domain.h"
#include "clusterd/os/file.h"
#include "clusterd/os/free_space.h"
#include "clusterd/site/journal/disk_claims.h"
#include "clusterd/site/journal/replica_activation.h"
#include "clusterd/site/journal/replica_places.h"
#include "clusterd/site/journal/rules/journal_rules.h"

namespace clusterd::site {
namespace {

// Returns whether the image needs no other file.
Result<bool> open_with_qemu(const ReplicaJob& job, const block::DiskImage& image) {
  if (Status opened = block::check_readable(job.context, image); !opened) return opened.error();
  if (image.format != "qcow2") return image.format == "raw";
  const auto found = block::inspect_image(job.context, image);
  if (!found) return found.error();
  if (found.value().is_corrupt) return Error{"QEMU has marked the image as corrupt"};
  return found.value().backing_name.empty();
}

// Takes no lock, so that it disturbs neither a test nor an operator who copies the disk.
Status check_replica_disk(const ReplicaJob& job, const ReplicaDisk& disk, std::uint64_t size,
                          const ActivationMeans& means) {
  const block::DiskImage& image = disk.image;
  if (auto fits = block::check_destination(disk.destination(true), size); !fits)
    return fits.error();
  OpenedImages none;
  OpenedImages& known = means.is_rehearsal && !disk.lists_backing_chain() ? *means.opened : none;
  const Status opened = known.check(image, std::chrono::system_clock::now(),
                                    [&] { return open_with_qemu(job, image); });
  if (!opened) return opened;
  if (means.is_pinned || image.path.empty()) return ok_status();
  return block::check_unlocked(disk.destination(true));
}

// Fails if the domain `xml` has a read-only disk at the place of a replica, whose content is that
// of another time (V10).
Status check_reads_no_replica(const ReplicaJob& job, const std::string& xml) {
  if (!job.plan.declaration.received) return ok_status();
  const ReplicaRecord record = job.journal.record();
  std::vector<DiskClaim> replicas = record.spare;
  for (const auto& claim : record.claims) replicas.push_back(claim.second);
  const Signatures devices = domain::read(xml).facts.signatures;
  for (const DiskClaim& replica : replicas) {
    if (!is_only_read(devices, replica)) continue;
    return Error{replica.location +
                 " is the outdated replica of a disk that is read-only at this point. Map that "
                 "disk to another location and copy it there, or choose another --point"};
  }
  return ok_status();
}

// The nodes check only what the declaration needs. While the removal of a read-only disk waits for
// a restart, the domain `xml` of a point needs more, and the VM would not start without it (V12).
Status check_undeclared_disks(const ReplicaJob& job, const std::string& xml) {
  const auto declared = declared_vm(job.vm);
  if (!declared) return declared.error();
  const Signatures checked = domain::read(declared.value().xml).facts.signatures;
  const DomainFacts facts = domain::read(xml).facts;
  for (const auto& [key, disk] : facts.signatures) {
    if (!key.starts_with(kDiskKey) || disk.written || disk.hotplug == Hotplug::medium ||
        is_same_device(find_device(checked, key), &disk) || !facts.devices.contains(key)) {
      continue;
    }
    for (const Need& need : facts.devices.at(key).needs) {
      if (need.kind != NeedKind::readable_path || ::access(need.name.c_str(), F_OK) == 0) continue;
      // The root of an NFS client may be denied a file that QEMU's user can read.
      if (errno != ENOENT) continue;
      return Error{
          fmt::format("the guest still has the read-only disk {}, but {} does not exist. "
                      "Copy it there, or restart the VM without it",
                      key.substr(kDiskKey.size()), need.name)};
    }
  }
  return ok_status();
}

// Fails unless everything that the point `number` consists of can be used.
Status check_point(const ReplicaJob& job, const ReplicaDisks& disks, std::uint64_t number,
                   const ActivationMeans& means) {
  if (Status usable = job.journal.change(&DeltaLog::probe); !usable) return usable;
  const auto [point, files] = job.journal.read([&](const DeltaLog& log) {
    return std::pair(log.content().at(number), log.files_at(number));
  });
  if (!files) return files.error();
  const auto recovered = recovered_point(job.vm, point.layout, files.value(), disks);
  if (!recovered) return recovered.error();
  if (Status fresh = check_reads_no_replica(job, recovered.value().xml); !fresh) return fresh;
  for (const auto& [id, disk] : disks) {
    if (!point.disks.contains(id)) continue;
    const Status usable = check_replica_disk(job, disk, point.disks.at(id), means);
    if (!usable) return usable.error().in("cannot use " + disk.identity.location);
  }
  const Status firmware = check_point_firmware(job, files.value().firmware, recovered.value().xml);
  // An activation needs no read-only disk, and the operator can still supply one after it.
  if (!firmware || !means.is_rehearsal) return firmware;
  return check_undeclared_disks(job, recovered.value().xml);
}

// Returns whether the deltas up to the point `number` should be applied to prove that they fit.
// With `is_final`, that is not possible, and this fails if they probably do not fit.
Result<bool> is_room_doubtful(const ReplicaJob& job, const ReplicaDisks& disks,
                              std::uint64_t number, const ActivationMeans& means, bool is_final) {
  const auto [sizes, pending] = job.journal.read([&](const DeltaLog& log) {
    return std::pair(log.content().at(number).disks, unapplied_bytes(log.content(), number));
  });
  bool is_doubtful = false;
  for (const auto& [key, disk] : disks) {
    if (pending == 0 || !sizes.contains(key)) continue;
    // The room in a thin pool is unknown. An activation does not delay the VM to find it out.
    if (!disk.destination(true).is_file()) {
      is_doubtful = is_doubtful || means.is_rehearsal;
      continue;
    }
    const std::string& path = disk.image.path;
    const block::ActingAs acting(disk.image.user);
    struct stat status{};
    if (::stat(path.c_str(), &status) != 0) return system_error("cannot examine " + path, errno);
    const auto space = measure_space(path);
    if (!space) return space.error();
    const ImageSpace image{sizes.at(key), static_cast<std::uint64_t>(status.st_blocks) * 512,
                           space.value().free};
    const DiskRoom room = estimate_room(image, pending, means.sharing);
    if (is_final && room == DiskRoom::lacking) {
      return Error{fmt::format(
          "the file system of {} has too little room for the unapplied deltas of {}. Add space, or "
          "fail over to an earlier --point",
          path, format_size(pending))};
    }
    is_doubtful = is_doubtful || room != DiskRoom::ample;
  }
  return is_doubtful;
}

}  // namespace

Status check_activation(const ReplicaJob& job, const ReplicaWriter& writer,
                        const RunReplicationTask& task, const ActivationMeans& means) {
  const SharedJournal& journal = job.journal;
  // A batch can find a damaged delta, so the point is selected again after each one.
  for (bool is_first = true;; is_first = false) {
    const auto point =
        journal.read([&](const DeltaLog& log) { return select_point(log.content(), task); });
    if (!point) return point.error();
    if (journal.record().activated) return ok_status();
    const std::uint64_t number = point.value();
    if (is_first) {
      if (Status usable = check_point(job, writer.disks(), number, means); !usable) return usable;
    }
    const ReplicaRecord before = journal.record();
    if (number < before.touched) return ok_status();  // undo deltas lead to the point
    auto doubtful = is_room_doubtful(job, writer.disks(), number, means, false);
    if (!doubtful) return doubtful.error();
    // An application that has failed is not expected to succeed until it has.
    if (!doubtful.value() && before.touched == before.applied) return ok_status();
    const auto applied = means.apply_batch(number);
    if (applied && applied.value()) continue;
    // An activation needs no undo deltas, so a failure to record them is harmless.
    if (const ReplicaRecord after = journal.record(); after.touched > after.applied) {
      return applied ? Error{"a test prevents the repetition of a failed write"} : applied.error();
    }
    doubtful = is_room_doubtful(job, writer.disks(), number, means, true);
    return doubtful ? ok_status() : doubtful.error();
  }
}

}  // namespace clusterd::site
