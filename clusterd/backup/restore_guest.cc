#include "clusterd/backup/restore_guest.h"

#include <vector>

#include "clusterd/backup/mover_job.h"
#include "resource-agents/block/capture/capture.h"
#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/libvirt/files/external_migration.h"
#include "resource-agents/libvirt/files/guard_files.h"
#include "resource-agents/libvirt/files/tpm_state.h"

namespace clusterd::backup {
namespace {

constexpr Duration kRollbackCaptureWait{30'000};

// The bitmaps of raw disks end with QEMU, so they are read through a capture of the paused guest.
Result<mover::Changes> read_changes(block::JobContext& context, const mover::Repository& repository,
                                    VmId vm, const std::set<std::string>& targets) {
  // The guest is paused, so this wait has a limit.
  const Status admitted = context.await_capture(vm, kBackupBitmapPrefix, kRollbackCaptureWait);
  if (!admitted) return admitted.error();
  block::Capture capture(context.session, {.domain = vm,
                                           .directory = context.directory,
                                           .prefix = kBackupBitmapPrefix,
                                           .targets = targets,
                                           .reserve = context.options.scratch_reserve});
  for (const auto step : {&block::Capture::inspect, &block::Capture::reserve,
                          &block::Capture::track, &block::Capture::begin}) {
    if (const Status done = (capture.*step)(); !done) return done.error();
  }
  const auto disks = capture.connect();
  if (!disks) return disks.error();
  mover::ReadChanges request;
  mover::MoverOptions options = mover_options(context);
  for (const block::CapturedDisk& disk : disks.value()) {
    request.disks.push_back(block::pass_disk(disk, options.descriptors));
  }
  auto changes = mover::run_mover(repository, request, options, context.cancelled);
  if (const auto* failure = std::get_if<mover::Failure>(&changes)) return Error{failure->message};
  return std::move(std::get<mover::Changes>(changes));
}

// The engine may not know yet that virsh has moved the guest out of the cluster (R30).
Status check_not_departed(const libvirt::Session& session, VmId vm) {
  const auto departures = libvirt::DepartureRecords(session.state_dir(), session.run_dir()).all();
  if (!departures) return departures.error();
  if (!departures.value().contains(vm)) return ok_status();
  return Error{"another program has migrated or saved the guest"};
}

}  // namespace

Result<mover::Changes> end_guest(block::JobContext& context, const mover::Repository& repository,
                                 VmId vm, const std::set<std::string>& tracked) {
  libvirt::Session& session = context.session;
  const auto found = block::find_active_domain(session, vm);
  if (!found) return found.error();
  virDomainPtr domain = found.value().get();
  mover::Changes changes;
  const auto gone = [&]() -> Result<mover::Changes> {
    if (const Status stayed = check_not_departed(session, vm); !stayed) return stayed.error();
    return changes;
  };
  if (domain == nullptr) return gone();
  const auto migrates = libvirt::migrates_externally(virDomainGetName(domain));
  if (!migrates) return migrates.error();
  if (migrates.value()) return Error{"another program is migrating the guest"};
  // A guest that is already paused may have lost its storage, so its bitmaps are not trusted.
  const bool paused =
      !tracked.empty() && block::is_guest_running(domain) &&
      session.call("virDomainSuspend", [&] { return virDomainSuspend(domain); }) == 0;
  if (paused) {
    auto read = read_changes(context, repository, vm, tracked);
    // The adapter repeats this after the job if it fails.
    const Status ended = block::end_capture(session, context.directory);
    if (!read || !ended) {
      context.log("The rollback compares all blocks: " +
                  (read ? ended.error() : read.error()).message);
    } else if (!block::is_guest_running(domain)) {
      changes = std::move(read).value();
    }
  }
  Error problem{"the job was cancelled"};
  if (!context.cancelled() &&
      session.call("virDomainDestroy", [&] { return virDomainDestroy(domain); }) < 0) {
    problem = libvirt::last_error("cannot destroy the domain");
  }
  const auto remaining = block::find_active_domain(session, vm);
  if (!remaining) return remaining.error();
  if (!remaining.value()) return gone();
  if (paused && virDomainResume(remaining.value().get()) < 0) {
    return libvirt::last_error("cannot resume the guest").in(problem.message);
  }
  return problem;
}

Status replace_firmware(const block::JobContext& context, libvirt::FirmwareStore& store,
                        const BackupSubject& vm, const std::string& xml, FirmwareFiles replicated,
                        const block::FirmwareContents& files) {
  std::erase_if(replicated, [&](const auto& file) { return files.contains(file.first); });
  Status done = libvirt::restore_tpm_state(context.options.firmware.swtpm_dir, vm.id.uuid);
  if (done) done = store.restore(vm.id, vm.name, xml, replicated);
  return done ? block::install_firmware(files, store.paths(vm.id, vm.name, xml)) : done;
}

}  // namespace clusterd::backup
