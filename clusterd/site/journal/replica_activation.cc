#include "clusterd/site/journal/replica_activation.h"

#include <sys/statvfs.h>

#include <cerrno>
#include <filesystem>
#include <set>

#include "clusterd/os/file.h"
#include "clusterd/site/journal/replica_places.h"
#include "clusterd/site/journal/replica_preparation.h"
#include "clusterd/site/journal/rules/journal_rules.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/image/restored_devices.h"
#include "resource-agents/libvirt/files/tpm_state.h"

namespace clusterd::site {
namespace {

Result<std::uint64_t> point_of(const ReplicaJob& job, const RunReplicationTask& task) {
  return job.journal.read([&](const DeltaLog& log) { return select_point(log.content(), task); });
}

Status write_point(const ReplicaJob& job, ReplicaWriter& writer, const RunReplicationTask& task) {
  if (Status discarded = job.journal.discard_upload(); !discarded) return discarded;
  // Each round that fails has removed a damaged delta.
  for (bool is_reached = false; !is_reached;) {
    const auto number = point_of(job, task);
    if (!number) return number.error();
    const auto outcome = writer.reach({DiskGoal::Kind::recover, number.value()});
    if (!outcome) return outcome.error();
    is_reached = outcome.value() == GoalOutcome::reached;
  }
  return job.journal.change_record([](ReplicaRecord& next) { next.activated = true; });
}

// Returns what the next start must do differently, because this site has lost files.
Result<DeviceChanges> adapt_devices(const ReplicaJob& job, const PointDisks& layout,
                                    const ReplicaDisks& disks, const std::string& xml) {
  const auto declared = declared_vm(job.vm);
  if (!declared) return declared.error();
  std::set<std::string> complete;
  for (const PointDisk& disk : layout) {
    if (disk.state == PointDiskState::stored &&
        !disks.at(to_string(disk.id)).lists_backing_chain()) {
      complete.insert(disk.target);
    }
  }
  DeviceChanges changes = block::eject_missing_media(job.context, xml);
  changes.merge(block::drop_backing_chains(declared.value().xml, complete));
  return changes;
}

Result<LargerDisks> find_larger_disks(const PointDisks& layout, const ReplicaDisks& disks) {
  LargerDisks larger;
  for (const PointDisk& disk : layout) {
    if (disk.state != PointDiskState::stored) continue;
    const block::Destination replica = disks.at(to_string(disk.id)).destination(true);
    if (replica.is_file()) continue;
    const auto size = block::check_destination(replica, disk.size);
    if (!size) return size.error();
    if (size.value() > disk.size) larger[disk.target] = size.value();
  }
  return larger;
}

// Unlike measure_space(), this counts the blocks that only root may use.
Status check_firmware_room(std::filesystem::path path, std::uint64_t bytes) {
  struct statvfs space {};
  for (path = path.parent_path(); ::statvfs(path.c_str(), &space) != 0; path = path.parent_path()) {
    if (errno != ENOENT || !path.has_relative_path())
      return system_error("cannot examine " + path.string(), errno);
  }
  if (space.f_blocks == 0 || space.f_bfree * space.f_frsize >= bytes) return ok_status();
  return Error{"the file system of " + path.string() + " is full"};
}

struct PointFirmware {
  block::FirmwareContents contents;
  FirmwarePaths paths;
};

// Fails if a file could not be installed. With `create`, this provides the directories below the
// site's allow_paths.
Result<PointFirmware> find_point_firmware(const ReplicaJob& job, const PackedFirmware& packed,
                                          const std::string& xml, bool create) {
  const block::JobOptions& options = job.context.options;
  libvirt::FirmwareStore store(options.firmware, options.state_dir, job.context.log);
  PointFirmware found;
  for (const auto& [kind, path] : store.paths(job.id, job.vm.vm.name, xml)) {
    if (!packed.contains(kind)) continue;
    const auto content = unpack_firmware(packed.at(kind));
    if (!content) return content.error();
    const bool is_guarded = job.plan.declaration.received && allows_path(job.plan.site, path);
    Status usable =
        is_guarded ? check_allowed(job.context.session, job.plan.site, path, create) : ok_status();
    if (usable) usable = block::check_writable(std::filesystem::path(path).parent_path());
    if (usable) usable = check_firmware_room(path, content.value().size());
    if (!usable) return usable.error();
    found.contents[kind] = content.value();
    found.paths[kind] = path;
  }
  return found;
}

Result<FirmwareFiles> install_point_firmware(const ReplicaJob& job, const PackedFirmware& packed,
                                             const std::string& xml) {
  if (packed.empty()) return FirmwareFiles();
  const auto found = find_point_firmware(job, packed, xml, true);
  if (!found) return found.error();
  const block::JobOptions& options = job.context.options;
  libvirt::FirmwareStore store(options.firmware, options.state_dir, job.context.log);
  CaptureFirmware installed{.vm = job.id};
  installed.paths = found.value().paths;
  Status done = libvirt::restore_tpm_state(options.firmware.swtpm_dir, job.id.uuid);
  for (const auto& [kind, path] : installed.paths) {
    if (done) done = store.evict_foreign(job.id, path);
  }
  if (done) done = block::install_firmware(found.value().contents, installed.paths);
  if (!done) return done.error();
  // Another node may start the VM, and then needs the files from the cluster state.
  const FirmwareCaptured captured = store.capture(installed);
  if (!captured.problem.empty()) return Error{captured.problem};
  return captured.files;
}

}  // namespace

Status check_point_firmware(const ReplicaJob& job, const PackedFirmware& packed,
                            const std::string& xml) {
  if (packed.empty()) return ok_status();
  const auto found = find_point_firmware(job, packed, xml, false);
  return found ? ok_status() : found.error().in("cannot install the firmware state");
}

std::set<DiskId> enlarged_disks(const PointDisks& layout, const ReplicaDisks& disks) {
  std::set<DiskId> enlarged;
  for (const PointDisk& disk : layout) {
    if (!disks.contains(to_string(disk.id))) continue;
    const auto larger = find_larger_disks(PointDisks{disk}, disks);
    if (larger && !larger.value().empty()) enlarged.insert(disk.id);
  }
  return enlarged;
}

Result<ReplicationTaskEnded> activate_replica(const ReplicaJob& job, ReplicaWriter& writer,
                                              const RunReplicationTask& task) {
  if (!job.journal.record().activated) {
    if (const Status written = write_point(job, writer, task); !written) return written.error();
  }
  if (const auto number = point_of(job, task); !number) return number.error();
  const ReplicaRecord record = job.journal.record();
  const auto point = recovered_point(job.vm, record.base.layout, record.files, writer.disks());
  if (!point) return point.error();
  auto [vm, xml] = point.value();
  const auto larger = find_larger_disks(record.base.layout, writer.disks());
  if (!larger) return larger.error();
  vm.larger_disks = larger.value();
  provide_log_directories(job, xml);
  const auto firmware = install_point_firmware(job, record.files.firmware, xml);
  if (!firmware) return firmware.error().in("cannot install the firmware state");
  const auto devices = adapt_devices(job, record.base.layout, writer.disks(), xml);
  if (!devices) return devices.error();
  ReplicationTaskEnded ended{task.task,        std::nullopt,    record.base.time,
                             firmware.value(), devices.value(), vm};
  if (task.planned && record.base.is_final) ended.final_point = record.base.name;
  return ended;
}

}  // namespace clusterd::site
