#include "clusterd/backup/restore_job.h"

#include <fmt/core.h>

#include <algorithm>
#include <filesystem>
#include <list>
#include <optional>
#include <pugixml.hpp>
#include <sstream>
#include <thread>
#include <vector>

#include "clusterd/backup/freeze.h"
#include "clusterd/backup/instant_overlays.h"
#include "clusterd/backup/instant_server.h"
#include "clusterd/backup/mover_job.h"
#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/backup/restore_destination.h"
#include "clusterd/backup/restore_guest.h"
#include "clusterd/backup/staged_disk.h"
#include "clusterd/domain/domain.h"
#include "clusterd/domain/running_devices.h"
#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/image/destination.h"
#include "resource-agents/block/image/overlay.h"
#include "resource-agents/block/image/restored_devices.h"
#include "resource-agents/libvirt/operations/instant_disks.h"

namespace clusterd::backup {
namespace {

// How long the copy of an instant restore waits for the guest's agent. The VM cannot move until the
// copy has ended, so a guest without a working agent must not delay it for long.
constexpr Duration kBootPrecedence{60'000};
constexpr Duration kBootPoll{100};

// Returns the sources of the disks that the domain writes, by device key.
std::map<std::string, std::string> written_sources(const std::string& xml) {
  std::map<std::string, std::string> sources;
  const DomainFacts facts = domain::read(xml).facts;
  for (const auto& [key, device] : facts.devices) {
    if (!device.writes.empty()) sources[key] = device.writes;
  }
  return sources;
}

// Each step returns the job's result if it has failed, and otherwise nullopt.
class RestoreJob {
 public:
  using Failed = std::optional<BackupResult>;

  RestoreJob(block::JobContext& context, const RunBackupJob& request)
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
    if (!failed) result.devices = adapt_devices();
    if (!failed) result.larger_disks = larger_disks_;
    return result;
  }

 private:
  using Disks = std::vector<block::Destination>;

  template <class T>
  static Failed check(const Result<T>& done, BackupError error = BackupError::disk_failed) {
    return done ? Failed() : failed_job(error, done.error().message);
  }

  Failed find_disks() {
    const auto guest = block::running_xml(context_.session, vm_.id);
    if (!guest) return check(guest, BackupError::other);
    guest_xml_ = guest.value();
    const auto xml = domain::apply_changes(vm_.xml, vm_.changes);
    if (!xml) return check(xml);
    xml_ = xml.value();
    const auto disks = find_destinations(context_.session, xml_, task_.order);
    if (disks) disks_ = disks.value();
    return check(disks);
  }

  // Reads the manifest. With `served`, it comes from the server, which saves a second mount.
  Failed open_point(bool served) {
    const auto owner = block::qemu_uid(context_.session, xml_);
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
    for (const block::Destination& disk : disks_) {
      if (point_.manifest.find_disk(saved_as(disk)) != nullptr) continue;
      return failed_job(BackupError::point_not_found,
                        "the restore point has no disk " + saved_as(disk));
    }
    return std::nullopt;
  }

  [[nodiscard]] bool had_guest() const { return !guest_xml_.empty(); }

  // Returns the target that the disk has in the point.
  [[nodiscard]] const std::string& saved_as(const block::Destination& disk) const {
    const auto ordered = task_.order.disks.find(disk.image.target);
    return ordered->second.from.empty() ? ordered->first : ordered->second.from;
  }

  [[nodiscard]] std::uint64_t size_of(const block::Destination& disk) const {
    return point_.manifest.find_disk(saved_as(disk))->size;
  }

  [[nodiscard]] block::FirmwareContents restored_firmware() const {
    return task_.order.keep_firmware ? block::FirmwareContents() : firmware_of(point_.manifest);
  }

  // Finds what would stop the restore later, while the guest and its disks are still unharmed.
  Failed check_destinations() {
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
        if (Failed failed = check(block::provide_directory(directory))) return failed;
      }
      const auto size = block::check_destination(disk, size_of(disk));
      if (!size) return check(size);
      if (size.value() > size_of(disk)) larger_disks_[disk.image.target] = size.value();
      if (task_.order.instant && !disk.takes_overlay) {
        return failed_job(BackupError::disk_failed,
                          fmt::format("the disk {} is shareable, passed through, or a raw LUKS "
                                      "disk outside a file. Restore the VM without --instant",
                                      disk.image.target));
      }
    }
    const block::FirmwareContents files = restored_firmware();
    for (const auto& [kind, path] : firmware_.paths(vm_.id, vm_.name, xml_)) {
      const bool replaces = files.contains(kind) && ::access(path.c_str(), F_OK) == 0;
      if (replaces && !task_.order.overwrite_firmware) return exists(path);
      if (Failed failed = check(block::check_writable(path), BackupError::other)) return failed;
    }
    const auto variables = files.find(FirmwareKind::uefi);
    if (variables == files.end()) return std::nullopt;
    return check(firmware_.check_new_variables(vm_.name, xml_, task_.firmware, variables->second),
                 BackupError::other);
  }

  // The guest stops, and a disk changes, only after all data of the point has been read (D8).
  Failed begin() {
    const bool instant = task_.order.instant;
    const bool was_served = server_.alive();
    Failed failed = open_point(instant);
    if (!failed) failed = check_destinations();
    if (!failed && !instant) select_rollbacks();
    if (!failed && !instant) failed = stage(context_, disks_, StagedDisk::Kind::replacement);
    if (!failed) failed = verify(unstaged(disks_));
    if (!failed) failed = stop_guest();
    if (!failed && !instant) failed = stage(context_, disks_, StagedDisk::Kind::overlay);
    if (!failed) failed = check_staged_unlocked();
    if (!failed) {
      touched_ = true;
      failed = check(overlays_.discard(disks_));
    }
    if (!failed) failed = check(server_.stop_others(), BackupError::other);
    if (!failed) failed = instant ? prepare_instant() : write_disks(context_, disks_);
    if (!failed) failed = check(write_firmware(), BackupError::other);
    if (!failed) block::provide_log_directories(context_, xml_);
    // A server that was already running may serve the guest of an earlier instant restore.
    const bool is_needed = instant && !failed;
    if (!is_needed && (touched_ || !was_served)) release_point();
    return failed;
  }

  // A bitmap does not know of damage that the storage has caused. Bitmaps are therefore used only
  // to roll a running guest back to a named point. Only there is an image's header trusted, because
  // QEMU has the image open in that format.
  void select_rollbacks() {
    if (point_.point.name.empty() || task_.order.origin != vm_.id || task_.was_partial) return;
    for (const block::WritableDisk& running : block::writable_disks(guest_xml_)) {
      const auto disk = std::ranges::find_if(disks_, [&](const block::Destination& one) {
        return one.image.target == running.target;
      });
      if (running.shared || running.passthrough || disk == disks_.end()) continue;
      // Points can be compared with each other only under one target.
      if (saved_as(*disk) != running.target) continue;
      const auto image = block::find_disk_image(context_.session, guest_xml_, running.target);
      if (!image || !can_roll_back(*disk, image.value())) continue;
      disk->image = image.value();
      rolled_back_.insert(running.target);
    }
  }

  [[nodiscard]] bool can_roll_back(const block::Destination& disk,
                                   const block::DiskImage& running) const {
    for (const char* option : {"driver", "file"}) {
      if (running.options.at(option) != disk.image.options.at(option)) return false;
    }
    // The declaration may have a passphrase that the running image lacks.
    if (running.passphrase_id() != disk.image.passphrase_id() ||
        !std::ranges::includes(running.secrets, disk.image.secrets)) {
      return false;
    }
    const auto found = block::inspect_image(context_, running);
    return found && found.value().size == size_of(disk) && block::check_readable(context_, running);
  }

  [[nodiscard]] Disks unstaged(Disks disks) const {
    std::erase_if(disks, [&](const block::Destination& disk) {
      return std::ranges::any_of(staged_, [&](const StagedDisk& staged) {
        return staged.disk().image.target == disk.image.target;
      });
    });
    return disks;
  }

  // Writes the point beside those of `disks` that get this kind of file and have room for it.
  Failed stage(const block::JobContext& context, const Disks& disks, StagedDisk::Kind kind) {
    const bool overlay = kind == StagedDisk::Kind::overlay;
    Disks files;
    std::uint64_t bytes = 0;  // the disks may share one file system
    for (const block::Destination& disk : disks) {
      if (rolled_back_.contains(disk.image.target) != overlay) continue;
      if (Failed failed = check(discard_staged(disk))) return failed;
      const std::uint64_t data = disk.image.is_raw_luks()
                                     ? size_of(disk)
                                     : point_.manifest.find_disk(saved_as(disk))->data_bytes() +
                                           block::table_bytes(disk, size_of(disk));
      if ((overlay && !disk.takes_overlay) || !can_stage(disk, bytes + data)) continue;
      bytes += data;
      const StagedDisk& staged = staged_.emplace_back(disk, kind);
      if (Failed failed = check(staged.create(context, size_of(disk)))) return failed;
      files.push_back(staged.staged());
    }
    std::vector<mover::TargetDisk> targets;
    for (const block::Destination& file : files) {
      targets.push_back({saved_as(file), {}, overlay, changes_.disks[file.image.target]});
    }
    return copy_point(context, files, std::move(targets));
  }

  // Reads the point's data for these disks, unless the restore has no guest and no disk to destroy.
  Failed verify(const Disks& disks) {
    const auto exists = [&](const block::Destination& disk) {
      return block::destination_exists(context_, disk);
    };
    if (disks.empty() || (!had_guest() && std::ranges::none_of(disks_, exists))) {
      return std::nullopt;
    }
    mover::Verify request{.vm = serve_.vm, .point = point_.point.id};
    for (const block::Destination& disk : disks) request.targets.push_back(saved_as(disk));
    const auto read =
        mover::run_mover(repository_, request, mover_options(context_), context_.cancelled);
    if (const auto* failure = std::get_if<mover::Failure>(&read)) return failed_job(*failure);
    // An image that is created again must also hold the data of its former backing files.
    auto allocated = std::get<mover::Verified>(read).allocated;
    mover::Verified data;
    for (const block::Destination& disk : disks) {
      if (rolled_back_.contains(disk.image.target)) continue;
      data.allocated[disk.image.target] =
          allocated[saved_as(disk)] + block::table_bytes(disk, size_of(disk));
    }
    return check(check_room_in_place(disks, data));
  }

  Failed stop_guest() {
    // After an external snapshot, the guest would start from an overlay above the restored disk.
    const auto now = block::running_xml(context_.session, vm_.id);
    if (!now) return check(now, BackupError::other);
    if (!now.value().empty() && written_sources(now.value()) != written_sources(guest_xml_)) {
      return failed_job(BackupError::disk_failed,
                        "the guest's disks were changed while the restore point was read");
    }
    const auto changes = end_guest(context_, repository_, vm_.id, rolled_back_);
    if (changes) changes_ = changes.value();
    return check(changes, BackupError::other);
  }

  // A rename would bypass the locks with which QEMU protects an image.
  [[nodiscard]] Failed check_staged_unlocked() const {
    for (const StagedDisk& staged : staged_) {
      if (Failed failed = check(block::check_unlocked(staged.disk()))) return failed;
    }
    return std::nullopt;
  }

  // A guest may have written any header to a disk while it was raw, so that header is never read.
  [[nodiscard]] Result<block::PreparedDisk> prepare(const block::JobContext& context,
                                                    const block::Destination& disk) const {
    if (disk.image.format == "raw" || rolled_back_.contains(disk.image.target)) {
      return block::prepare_destination(context, disk, size_of(disk));
    }
    if (const Status done = block::replace_image(context, disk, size_of(disk)); !done)
      return done.error();
    return block::PreparedDisk::created;
  }

  // Writes those of `disks` that are not staged, and then installs the staged ones.
  Failed write_disks(const block::JobContext& context, const Disks& disks) {
    Disks direct = unstaged(disks);
    std::vector<mover::TargetDisk> targets;
    for (block::Destination& disk : direct) {
      const auto prepared = prepare(context, disk);
      if (!prepared) return check(prepared);
      mover::TargetDisk& target = targets.emplace_back();
      target.target = saved_as(disk);
      target.compare = prepared.value() != block::PreparedDisk::created;
      if (prepared.value() == block::PreparedDisk::kept)
        target.changes = changes_.disks[disk.image.target];
      if (!target.compare && disk.is_file()) disk = disk.as_new_file(disk.image.path);
    }
    Failed failed = copy_point(context, direct, std::move(targets));
    if (!failed) failed = check_staged_unlocked();
    for (const StagedDisk& staged : staged_) {
      if (!failed) failed = check(staged.install(context));
    }
    staged_.clear();
    return failed;
  }

  Failed copy_point(const block::JobContext& context, const Disks& disks,
                    std::vector<mover::TargetDisk> targets) {
    if (disks.empty()) return std::nullopt;
    const auto written =
        write_point(context, repository_, disks, {serve_.vm, point_.point.id, std::move(targets)});
    if (const auto* failure = std::get_if<mover::Failure>(&written)) return failed_job(*failure);
    restored_.bytes_read += std::get<mover::Restored>(written).bytes_read;
    restored_.bytes_written += std::get<mover::Restored>(written).bytes_written;
    return std::nullopt;
  }

  // Returns what the next start must do differently because of this job, which has succeeded.
  DeviceChanges adapt_devices() {
    DeviceChanges changes;
    if (!task_.resume) changes = block::eject_missing_media(context_, xml_);
    if (task_.order.instant && !task_.resume) return changes;
    std::set<std::string> complete;
    for (const block::Destination& disk : disks_) {
      if (!rolled_back_.contains(disk.image.target)) complete.insert(disk.image.target);
    }
    changes.merge(block::drop_backing_chains(xml_, complete));
    return changes;
  }

  Status write_firmware() {
    return replace_firmware(context_, firmware_, vm_, xml_, task_.firmware, restored_firmware());
  }

  Failed prepare_instant() {
    std::ostringstream elements;
    for (const block::Destination& disk : disks_) {
      // The second step overwrites, so a disk that must be new is created now (D8).
      Failed failed = disk.overwrite
                          ? Failed()
                          : check(block::prepare_destination(context_, disk, size_of(disk)));
      // QEMU merges an overlay only into a disk of the same size.
      const auto size = block::check_destination(disk, size_of(disk));
      if (!failed) failed = check(size);
      const block::Destination overlay = disk.as_overlay(overlays_.path(disk));
      if (!failed) failed = check(block::create_image(context_, overlay, size.value()));
      if (failed) return failed;
      pugi::xml_document element;
      element.load_string(disk.xml.c_str());
      block::attach_overlay(element.first_child(), overlays_.path(disk),
                            server_.socket(saved_as(disk)));
      element.print(elements);
    }
    return check(libvirt::record_instant_disks(context_.options.run_dir, vm_.id, elements.str()),
                 BackupError::other);
  }

  Failed complete_instant() {
    touched_ = true;
    const auto unused = overlays_.settle(disks_);
    if (!unused) return check(unused);
    std::vector<block::Destination> pending;
    std::vector<block::Destination> unwritten;
    for (const block::Destination& disk : disks_) {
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
      block::JobContext serving = context_;
      if (had_guest()) serving.cancelled = [this] { return keep_serving(); };
      Failed failed = open_point(had_guest());
      if (!failed && had_guest()) await_boot(serving);
      if (!failed) failed = stage(serving, unwritten, StagedDisk::Kind::replacement);
      if (!failed) failed = write_disks(serving, unwritten);
      if (!failed) failed = check(InstantOverlays(serving, vm_.id, task_.since).merge(pending));
      if (failed) return failed;
    }
    release_point();
    return std::nullopt;
  }

  // The copy would take the repository's bandwidth and the host's processors from the boot.
  void await_boot(const block::JobContext& context) {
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

  block::JobContext& context_;
  const BackupSubject& vm_;
  const RestoreTask& task_;
  const mover::Repository repository_;
  libvirt::FirmwareStore firmware_;
  const InstantOverlays overlays_;
  const InstantServer server_;
  std::string xml_;
  std::vector<block::Destination> disks_;
  std::string guest_xml_;              // when the job began; empty if the guest was not active
  std::set<std::string> rolled_back_;  // the targets whose images and backing chains are kept
  std::list<StagedDisk> staged_;
  LargerDisks larger_disks_;
  bool touched_ = false;
  mover::Serve serve_;
  mover::PointContent point_;
  mover::Changes changes_;
  mover::Restored restored_;
};

}  // namespace

BackupResult run_restore(block::JobContext& context, const RunBackupJob& request) {
  if (mover::is_safe_name(request.restore->order.point)) return RestoreJob(context, request).run();
  BackupResult result = failed_job(BackupError::point_not_found, "the point's id is invalid");
  result.untouched = true;
  return result;
}

}  // namespace clusterd::backup
