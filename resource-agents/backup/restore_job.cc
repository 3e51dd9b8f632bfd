#include "resource-agents/backup/restore_job.h"

#include <fmt/core.h>

#include <optional>
#include <pugixml.hpp>
#include <sstream>
#include <thread>
#include <vector>

#include "clusterd/domain/running_devices.h"
#include "resource-agents/backup/freeze.h"
#include "resource-agents/backup/instant_overlays.h"
#include "resource-agents/backup/instant_server.h"
#include "resource-agents/backup/mover_job.h"
#include "resource-agents/backup/overlay.h"
#include "resource-agents/backup/point_firmware.h"
#include "resource-agents/backup/protocol/from_model.h"
#include "resource-agents/backup/restore_destination.h"
#include "resource-agents/backup/restore_guest.h"
#include "resource-agents/libvirt/instant_disks.h"
#include "resource-agents/libvirt/tpm_state.h"

namespace clusterd::backup {
namespace {

// How long the copy of an instant restore waits for the guest's agent. The VM cannot move until the
// copy has ended, so a guest without a working agent must not delay it for long.
constexpr Duration kBootPrecedence{60'000};
constexpr Duration kBootPoll{100};

// Each step returns the job's result if it has failed, and otherwise nullopt.
class RestoreJob {
 public:
  using Failed = std::optional<BackupResult>;

  RestoreJob(JobContext& context, const RunBackupJob& request)
      : context_(context),
        vm_(request.vm),
        task_(*request.restore),
        repository_(mover::repository_of(request.repository)),
        firmware_(context.options.firmware, context.options.state_dir, context.log),
        overlays_(context, vm_.id, task_.since),
        server_(context.options, vm_.id, task_.order.point) {}

  BackupResult run() {
    Failed failed = find_disks();
    if (!failed) failed = task_.resume ? complete_instant() : begin();
    BackupResult result = failed.value_or(BackupResult{});
    result.point = task_.order.point;
    result.untouched = failed && !touched_;
    result.bytes_read = restored_.bytes_read;
    result.bytes_written = restored_.bytes_written;
    return result;
  }

 private:
  template <class T>
  static Failed check(const Result<T>& done, BackupError error = BackupError::disk_failed) {
    return done ? Failed() : failed_job(error, done.error().message);
  }

  Failed find_disks() {
    const auto guest = find_active_domain(context_.session, vm_.id);
    if (!guest) return check(guest, BackupError::other);
    guest_active_ = guest.value() != nullptr;
    const auto xml = domain::apply_changes(vm_.xml, vm_.changes);
    if (!xml) return check(xml);
    xml_ = xml.value();
    const auto disks = find_destinations(context_.session, xml_, task_.order);
    if (disks) disks_ = disks.value();
    return check(disks);
  }

  // Reads the manifest. With `served`, it comes from the server, which saves a second mount.
  Failed open_point(bool served) {
    const auto owner = qemu_uid(context_.session, xml_);
    if (!owner) return check(owner, BackupError::other);
    serve_ = {.vm = task_.order.origin.str(),
              .point = task_.order.point,
              .owner = owner.value(),
              .exclusive = true};
    auto read = served ? server_.ensure(context_, repository_, serve_)
                       : mover::run_mover(repository_, mover::ReadPoint{serve_.vm, serve_.point},
                                          mover_options(context_), context_.cancelled);
    if (const auto* failure = std::get_if<mover::Failure>(&read)) return failed_job(*failure);
    point_ = std::move(std::get<mover::PointContent>(read));
    for (const Destination& disk : disks_) {
      if (point_.manifest.find_disk(disk.image.target) != nullptr) continue;
      return failed_job(BackupError::point_not_found,
                        "the restore point has no disk " + disk.image.target);
    }
    return std::nullopt;
  }

  [[nodiscard]] std::uint64_t size_of(const Destination& disk) const {
    return point_.manifest.find_disk(disk.image.target)->size;
  }

  // Finds what would stop the restore later, while the guest and its disks are still unharmed.
  Failed check_destinations() {
    const auto exists = [](const std::string& what) {
      return failed_job(BackupError::destination_exists,
                        what + " exists, and the restore may not overwrite it");
    };
    for (const Destination& disk : disks_) {
      if (!disk.overwrite && destination_exists(context_, disk)) {
        return exists(task_.order.disks.at(disk.image.target).source);
      }
      if (Failed failed = check(check_destination(disk, size_of(disk)))) return failed;
      if (task_.order.instant && !disk.takes_overlay) {
        return failed_job(BackupError::disk_failed,
                          fmt::format("the disk {} is shareable, encrypted or passed through. "
                                      "Restore the VM without --instant",
                                      disk.image.target));
      }
    }
    for (const auto& [kind, path] : firmware_.paths(vm_.id, vm_.name, xml_)) {
      const bool replaces = firmware_in(point_.manifest, kind) && ::access(path.c_str(), F_OK) == 0;
      if (replaces && !task_.order.overwrite_firmware) return exists(path);
      if (Failed failed = check(check_writable(path), BackupError::other)) return failed;
    }
    return std::nullopt;
  }

  Failed begin() {
    const bool was_served = server_.alive();
    Failed failed = open_point(task_.order.instant);
    if (!failed) failed = check_destinations();
    if (!failed) failed = stop_guest();
    if (!failed) {
      touched_ = true;
      failed = check(overlays_.discard(disks_));
    }
    if (!failed) failed = check(server_.stop_others(), BackupError::other);
    if (!failed) failed = task_.order.instant ? prepare_instant() : write_disks(context_, disks_);
    if (!failed) failed = check(write_firmware(), BackupError::other);
    // A server that was already running may serve the guest of an earlier instant restore.
    const bool is_needed = task_.order.instant && !failed;
    if (!is_needed && (touched_ || !was_served)) release_point();
    return failed;
  }

  // A bitmap does not know of damage that the storage has caused. Bitmaps are therefore used only
  // to roll a running guest back to a named point. Any other restore compares every block.
  Failed stop_guest() {
    std::set<std::string> tracked;
    if (!point_.point.name.empty() && task_.order.origin == vm_.id && !task_.was_partial &&
        !task_.order.instant) {
      for (const WritableDisk& disk : writable_disks(xml_)) {
        if (!disk.shared && !disk.passthrough && task_.order.disks.contains(disk.target)) {
          tracked.insert(disk.target);
        }
      }
    }
    const auto changes = end_guest(context_, repository_, vm_.id, tracked);
    if (changes) changes_ = changes.value();
    return check(changes, BackupError::other);
  }

  Failed write_disks(const JobContext& context, const std::vector<Destination>& disks) {
    if (disks.empty()) return std::nullopt;
    mover::Restore request{.vm = serve_.vm, .point = point_.point.id};
    for (const Destination& disk : disks) {
      const auto prepared = prepare_destination(context, disk, size_of(disk));
      if (!prepared) return check(prepared);
      mover::TargetDisk& target = request.disks.emplace_back();
      target.target = disk.image.target;
      target.compare = prepared.value() != PreparedDisk::created;
      if (prepared.value() == PreparedDisk::kept) target.changes = changes_.disks[target.target];
    }
    const auto written = write_point(context, repository_, disks, std::move(request));
    if (const auto* failure = std::get_if<mover::Failure>(&written)) return failed_job(*failure);
    restored_ = std::get<mover::Restored>(written);
    return std::nullopt;
  }

  Status write_firmware() {
    FirmwareFiles replicated = task_.firmware;
    std::erase_if(replicated,
                  [&](const auto& file) { return firmware_in(point_.manifest, file.first); });
    Status done = libvirt::restore_tpm_state(context_.options.firmware.swtpm_dir, vm_.id.uuid);
    if (done) done = firmware_.restore(vm_.id, vm_.name, xml_, replicated);
    return done ? install_firmware(point_.manifest, firmware_.paths(vm_.id, vm_.name, xml_)) : done;
  }

  Failed prepare_instant() {
    std::ostringstream elements;
    for (const Destination& disk : disks_) {
      // The second step overwrites, so a disk that must be new is created now (D8).
      Failed failed =
          disk.overwrite ? Failed() : check(prepare_destination(context_, disk, size_of(disk)));
      // QEMU merges an overlay only into a disk of the same size.
      const auto size = check_destination(disk, size_of(disk));
      if (!failed) failed = check(size);
      if (!failed) {
        failed = check(create_overlay(overlays_.path(disk), size.value(), disk.image.user));
      }
      if (failed) return failed;
      pugi::xml_document element;
      element.load_string(disk.xml.c_str());
      attach_overlay(element.first_child(), overlays_.path(disk),
                     server_.socket(disk.image.target));
      element.print(elements);
    }
    return check(libvirt::record_instant_disks(context_.options.run_dir, vm_.id, elements.str()),
                 BackupError::other);
  }

  Failed complete_instant() {
    touched_ = true;
    const auto unused = overlays_.settle(disks_);
    if (!unused) return check(unused);
    std::vector<Destination> pending;
    std::vector<Destination> unwritten;
    for (const Destination& disk : disks_) {
      const auto state = overlays_.state(disk);
      if (!state) return check(state);
      if (state.value() == InstantOverlays::State::missing) {
        return failed_job(BackupError::overlay_missing,
                          fmt::format("the guest's writes are in {}, which this node does not have",
                                      overlays_.path(disk)));
      }
      if (state.value() == InstantOverlays::State::merged) continue;
      pending.push_back(disk);
      if (unused.value().contains(disk.image.target)) unwritten.emplace_back(disk).overwrite = true;
    }
    if (!pending.empty()) {
      JobContext serving = context_;
      if (guest_active_) serving.cancelled = [this] { return keep_serving(); };
      Failed failed = open_point(guest_active_);
      if (!failed && guest_active_) await_boot(serving);
      if (!failed) failed = write_disks(serving, unwritten);
      if (!failed) failed = check(InstantOverlays(serving, vm_.id, task_.since).merge(pending));
      if (failed) return failed;
    }
    release_point();
    return std::nullopt;
  }

  // The copy would take the repository's bandwidth and the host's processors from the boot.
  void await_boot(const JobContext& context) {
    const auto deadline = libvirt::Clock::now() + kBootPrecedence;
    while (libvirt::Clock::now() < deadline && !context.cancelled() &&
           agent_is_starting(context.session, vm_.id)) {
      std::this_thread::sleep_for(kBootPoll);
    }
  }

  // Restarts the server if it has died, because the guest's reads fail meanwhile. Returns whether
  // the job is cancelled.
  bool keep_serving() {
    if (!server_.alive()) {
      context_.log("Restarting the server of the restore point of " + vm_.name);
      const auto served = server_.ensure(context_, repository_, serve_);
      if (const auto* failure = std::get_if<mover::Failure>(&served))
        context_.log(failure->message);
    }
    return context_.cancelled();
  }

  void release_point() {
    for (const Status& done :
         {libvirt::forget_instant_disks(context_.options.run_dir, vm_.id), server_.stop()}) {
      if (!done) context_.log(done.error().message);
    }
  }

  JobContext& context_;
  const BackupSubject& vm_;
  const RestoreTask& task_;
  const mover::Repository repository_;
  libvirt::FirmwareStore firmware_;
  const InstantOverlays overlays_;
  const InstantServer server_;
  std::string xml_;
  std::vector<Destination> disks_;
  bool guest_active_ = false;  // when the job began
  bool touched_ = false;
  mover::Serve serve_;
  mover::PointContent point_;
  mover::Changes changes_;
  mover::Restored restored_;
};

}  // namespace

BackupResult run_restore(JobContext& context, const RunBackupJob& request) {
  if (mover::is_safe_name(request.restore->order.point)) return RestoreJob(context, request).run();
  BackupResult result = failed_job(BackupError::point_not_found, "the point's id is invalid");
  result.untouched = true;
  return result;
}

}  // namespace clusterd::backup
