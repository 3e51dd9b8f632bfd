#include "clusterd/backup/restore_job.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>
#include <utility>
#include <variant>

#include "clusterd/backup/instant_overlays.h"
#include "clusterd/backup/instant_restore.h"
#include "clusterd/backup/restore_destination.h"
#include "clusterd/backup/restore_guest.h"
#include "clusterd/backup/restore_writer.h"
#include "clusterd/backup/rollback_disks.h"
#include "clusterd/backup/source_point.h"
#include "clusterd/domain/domain.h"
#include "clusterd/domain/running_devices.h"
#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/image/destination.h"
#include "resource-agents/block/image/restored_devices.h"

namespace clusterd::backup {
namespace {

// Returns the sources of the disks that the domain writes, by device key.
std::map<std::string, std::string> written_sources(const std::string& xml) {
  std::map<std::string, std::string> sources;
  const DomainFacts facts = domain::read(xml).facts;
  for (const auto& [key, device] : facts.devices) {
    if (!device.writes.empty()) sources[key] = device.writes;
  }
  return sources;
}

// The guest stops, and a disk changes, only after all data of the point has been read (D8).
class RestoreJob {
 public:
  RestoreJob(block::JobContext& context, const RunBackupJob& request)
      : context_(context),
        request_(request),
        vm_(request.vm),
        task_(*request.restore),
        firmware_(context.options.firmware, context.options.state_dir, context.log),
        point_(context, request) {}

  BackupResult run() {
    RestoreFailure failed = find_disks();
    if (!failed) failed = task_.resume ? complete_instant() : begin();
    BackupResult result = failed.value_or(std::move(success_));
    result.point = task_.order.point;
    result.untouched = failed && !touched_;
    result.bytes_read = point_.copied().bytes_read;
    result.bytes_written = point_.copied().bytes_written;
    return result;
  }

 private:
  RestoreFailure begin() {
    // A server that was already running may serve the guest of an earlier instant restore.
    const bool was_served = point_.server().alive();
    RestoreFailure failed = task_.order.instant ? begin_instant() : restore_whole();
    const bool is_needed = task_.order.instant && !failed;
    if (!is_needed && (touched_ || !was_served)) point_.release();
    return failed;
  }

  RestoreFailure restore_whole() {
    if (auto failed = point_.open(SourcePoint::Access::direct, xml_, disks_)) return failed;
    if (auto failed = check_destinations()) return failed;
    const auto rolled_back = select_rollbacks(context_, request_, point_, guest_xml_, disks_);
    RestoreWriter writer(context_, point_, disks_, rolled_back);
    if (auto failed = writer.stage_replacements()) return failed;
    if (auto failed = verify(writer)) return failed;
    auto changes = stop_guest(rolled_back);
    if (const auto* failed = std::get_if<BackupResult>(&changes)) return *failed;
    if (auto failed = writer.stage_differences(std::get<mover::Changes>(std::move(changes)))) {
      return failed;
    }
    if (auto failed = writer.check_staged_unlocked()) return failed;

    if (auto failed = discard_earlier_restore()) return failed;
    if (auto failed = writer.overwrite()) return failed;
    if (auto failed = prepare_start()) return failed;
    drop_backing_chains(rolled_back);
    return std::nullopt;
  }

  RestoreFailure begin_instant() {
    if (auto failed = point_.open(SourcePoint::Access::served, xml_, disks_)) return failed;
    if (auto failed = check_destinations()) return failed;
    if (auto failed = check_take_overlays(disks_, task_)) return failed;
    if (auto failed = verify(RestoreWriter(context_, point_, disks_))) return failed;
    const auto stopped = stop_guest({});
    if (const auto* failed = std::get_if<BackupResult>(&stopped)) return *failed;

    if (auto failed = discard_earlier_restore()) return failed;
    if (auto failed = create_overlays(context_, request_, point_, disks_)) return failed;
    return prepare_start();
  }

  RestoreFailure complete_instant() {
    touched_ = true;
    auto failed = complete_instant_restore(context_, request_, point_, xml_, disks_, had_guest());
    if (!failed) drop_backing_chains({});
    return failed;
  }

  [[nodiscard]] bool had_guest() const { return !guest_xml_.empty(); }

  [[nodiscard]] block::FirmwareContents restored_firmware() const {
    return task_.order.keep_firmware ? block::FirmwareContents()
                                     : firmware_of(point_.content().manifest);
  }

  RestoreFailure find_disks() {
    const auto guest = block::running_xml(context_.session, vm_.id);
    if (!guest) return failure_of(guest, BackupError::other);
    guest_xml_ = guest.value();
    const auto xml = domain::apply_changes(vm_.xml, vm_.changes);
    if (!xml) return failure_of(xml);
    xml_ = xml.value();
    const auto disks = find_destinations(context_.session, xml_, task_.order);
    if (disks) disks_ = disks.value();
    return failure_of(disks);
  }

  // Finds what would stop the restore later, while the guest and its disks are still unharmed.
  RestoreFailure check_destinations() {
    const auto exists = [](const std::string& what) {
      return failed_job(BackupError::destination_exists,
                        what + " exists, and the restore may not overwrite it");
    };
    for (const block::Destination& disk : disks_) {
      if (!disk.overwrite && block::destination_exists(context_, disk)) {
        return exists(task_.order.disks.at(disk.image.target).source);
      }
      if (disk.is_file() && !block::destination_exists(context_, disk)) {
        const std::string directory = std::filesystem::path(disk.image.path).parent_path();
        if (auto failed = failure_of(block::provide_directory(directory))) return failed;
      }
      const auto size = block::check_destination(disk, point_.size_of(disk));
      if (!size) return failure_of(size);
      if (size.value() > point_.size_of(disk)) {
        success_.larger_disks[disk.image.target] = size.value();
      }
    }
    const block::FirmwareContents files = restored_firmware();
    for (const auto& [kind, path] : firmware_.paths(vm_.id, vm_.name, xml_)) {
      const bool replaces = files.contains(kind) && ::access(path.c_str(), F_OK) == 0;
      if (replaces && !task_.order.overwrite_firmware) return exists(path);
      if (auto failed = failure_of(block::check_writable(path), BackupError::other)) return failed;
    }
    const auto variables = files.find(FirmwareKind::uefi);
    if (variables == files.end()) return std::nullopt;
    return failure_of(
        firmware_.check_new_variables(vm_.name, xml_, task_.firmware, variables->second),
        BackupError::other);
  }

  // A restore that has no guest and no disk to destroy need not read the data twice.
  [[nodiscard]] RestoreFailure verify(const RestoreWriter& writer) const {
    const auto exists = [&](const block::Destination& disk) {
      return block::destination_exists(context_, disk);
    };
    if (!had_guest() && std::ranges::none_of(disks_, exists)) return std::nullopt;
    return writer.verify_unstaged();
  }

  // Returns the changes of the disks `tracked`, or the job's result if it has failed.
  std::variant<mover::Changes, BackupResult> stop_guest(const std::set<std::string>& tracked) {
    // After an external snapshot, the guest would start from an overlay above the restored disk.
    const auto now = block::running_xml(context_.session, vm_.id);
    if (!now) return failed_job(BackupError::other, now.error().message);
    if (!now.value().empty() && written_sources(now.value()) != written_sources(guest_xml_)) {
      return failed_job(BackupError::disk_failed,
                        "the guest's disks were changed while the restore point was read");
    }
    const auto changes = end_guest(context_, point_.repository(), vm_.id, tracked);
    if (!changes) return failed_job(BackupError::other, changes.error().message);
    return changes.value();
  }

  // The first step that destroys data: the guest's writes during an unfinished instant restore.
  RestoreFailure discard_earlier_restore() {
    touched_ = true;
    const InstantOverlays overlays(context_, vm_.id, task_.since);
    if (auto failed = failure_of(overlays.discard(disks_))) return failed;
    return failure_of(point_.server().stop_others(), BackupError::other);
  }

  // Provides what the next start of the guest needs besides its disks.
  RestoreFailure prepare_start() {
    const Status written =
        replace_firmware(context_, firmware_, vm_, xml_, task_.firmware, restored_firmware());
    if (!written) return failure_of(written, BackupError::other);
    block::provide_log_directories(context_, xml_);
    success_.devices = block::eject_missing_media(context_, xml_);
    return std::nullopt;
  }

  // A disk that was not rolled back now has all its data in one image.
  void drop_backing_chains(const std::set<std::string>& rolled_back) {
    std::set<std::string> complete;
    for (const block::Destination& disk : disks_) {
      if (!rolled_back.contains(disk.image.target)) complete.insert(disk.image.target);
    }
    success_.devices.merge(block::drop_backing_chains(xml_, complete));
  }

  block::JobContext& context_;
  const RunBackupJob& request_;
  const BackupSubject& vm_;
  const RestoreTask& task_;
  libvirt::FirmwareStore firmware_;
  SourcePoint point_;
  std::string xml_;
  std::string guest_xml_;  // when the job began; empty if the guest was not active
  Destinations disks_;
  bool touched_ = false;
  BackupResult success_;  // the result, unless a step fails
};

}  // namespace

BackupResult run_restore(block::JobContext& context, const RunBackupJob& request) {
  if (mover::is_safe_name(request.restore->order.point)) return RestoreJob(context, request).run();
  BackupResult result = failed_job(BackupError::point_not_found, "the point's id is invalid");
  result.untouched = true;
  return result;
}

}  // namespace clusterd::backup
