#include "resource-agents/site/journal/replica_activation.h"

#include <set>

#include "clusterd/domain/running_devices.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/image/restored_devices.h"
#include "resource-agents/libvirt/files/tpm_state.h"
#include "resource-agents/site/journal/rules/journal_rules.h"

namespace clusterd::site {
namespace {

constexpr std::uint64_t kPlaceholderDiskSize = 1U << 20;

// The VM could not start without a declared disk that the point lacks. The image may have the
// data of an earlier point, which the guest must not see.
Status provide_placeholder(const ReplicaJob& job, ReplicaWriter& writer,
                           const std::string& target) {
  if (Status made = writer.provide(target, kPlaceholderDiskSize); !made) return made;
  const block::DiskImage& image = writer.disks().at(target).image;
  const nlohmann::json zeros = {
      {"driver", "null-co"}, {"size", kPlaceholderDiskSize}, {"read-zeroes", true}};
  const auto erased = block::run_qemu_img(
      job.context, image, "convert",
      {"-n", "-t", "writeback", "-O", image.driver(), "json:" + zeros.dump(), image.name()});
  return erased ? ok_status() : erased.error();
}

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
  for (const auto& disk : writer.disks()) {
    if (job.journal.record().base.disks.contains(disk.first)) continue;
    if (Status made = provide_placeholder(job, writer, disk.first); !made) return made;
  }
  return job.journal.change_record([](ReplicaRecord& next) { next.activated = true; });
}

// Returns what the next start must do differently, because this site has lost files.
Result<DeviceChanges> adapt_devices(const ReplicaJob& job, const ReplicaDisks& disks) {
  const auto xml = domain::apply_changes(job.vm.vm.xml, job.vm.vm.changes);
  if (!xml) return xml.error();
  std::set<std::string> complete;
  for (const auto& [target, disk] : disks) {
    if (!disk.lists_backing_chain()) complete.insert(target);
  }
  DeviceChanges changes = block::eject_missing_media(job.context, xml.value());
  changes.merge(block::drop_backing_chains(xml.value(), complete));
  return changes;
}

Result<FirmwareFiles> install_point_firmware(const ReplicaJob& job) {
  const PackedFirmware packed = job.journal.record().firmware;
  if (packed.empty()) return FirmwareFiles();
  const auto xml = domain::apply_changes(job.vm.vm.xml, job.vm.vm.changes);
  if (!xml) return xml.error();
  const block::JobOptions& options = job.context.options;
  libvirt::FirmwareStore store(options.firmware, options.state_dir, job.context.log);
  CaptureFirmware installed{.vm = job.id};
  block::FirmwareContents files;
  for (const auto& [kind, path] : store.paths(job.id, job.vm.vm.name, xml.value())) {
    if (!packed.contains(kind)) continue;
    const auto content = unpack_firmware(packed.at(kind));
    if (!content) return content.error();
    if (job.plan.declaration.received && allows_path(job.plan.site, path)) {
      if (const Status made = check_allowed(job.context.session, job.plan.site, path, true); !made)
        return made.error();
    }
    files[kind] = content.value();
    installed.paths[kind] = path;
  }
  Status done = libvirt::restore_tpm_state(options.firmware.swtpm_dir, job.id.uuid);
  if (done) done = block::install_firmware(files, installed.paths);
  if (!done) return done.error();
  // Another node may start the VM, and then needs the files from the cluster state.
  const FirmwareCaptured captured = store.capture(installed);
  if (!captured.problem.empty()) return Error{captured.problem};
  return captured.files;
}

}  // namespace

Result<ReplicationTaskEnded> activate_replica(const ReplicaJob& job, ReplicaWriter& writer,
                                              const RunReplicationTask& task) {
  if (!job.journal.record().activated) {
    if (const Status written = write_point(job, writer, task); !written) return written.error();
  }
  if (const auto number = point_of(job, task); !number) return number.error();
  const auto firmware = install_point_firmware(job);
  if (!firmware) return firmware.error().in("cannot install the firmware state");
  const auto devices = adapt_devices(job, writer.disks());
  if (!devices) return devices.error();
  return ReplicationTaskEnded{task.task, std::nullopt, job.journal.record().base.time,
                              firmware.value(), devices.value()};
}

}  // namespace clusterd::site
