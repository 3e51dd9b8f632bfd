#include "clusterd/backup/snapshot_job.h"

#include <fmt/core.h>

#include <algorithm>
#include <optional>
#include <vector>

#include "clusterd/backup/freeze.h"
#include "clusterd/backup/mover_job.h"
#include "clusterd/backup/restore_guest.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/model/config/disk_identity.h"
#include "resource-agents/block/capture/capture.h"
#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/block/image/destination.h"
#include "resource-agents/block/image/disk_image.h"
#include "resource-agents/libvirt/files/external_migration.h"

namespace clusterd::backup {
namespace {

struct SnapshotImage {
  block::DiskImage image;
  SnapshotDisk disk;  // as it is now
  block::BlockNode content;
};

// Returns what the disk is, if it cannot have snapshots.
std::optional<std::string> kind_without_snapshots(const block::DiskImage& image) {
  const std::string storage = image.options.at("file").at("driver");
  if (storage == "rbd" && image.driver() == "raw") return std::nullopt;
  if (storage == "file" && image.driver() == "qcow2") return std::nullopt;
  if (storage == "file") return "a " + image.format + " file";
  return image.path.empty() ? "a " + image.format + " image on " + storage : "a block device";
}

class SnapshotJob {
 public:
  SnapshotJob(block::JobContext& context, const RunBackupJob& request, const BackupHooks& hooks)
      : context_(context), steady_(context), job_(request), tag_(request.snapshot->tag()) {
    steady_.cancelled = [] { return false; };
    if (request.quiesce == Quiesce::never) return;
    freeze_.emplace(context, request.vm.id,
                    [&hooks, vm = request.vm.id] { hooks.post(GuestThawed{vm, true, ""}); });
  }

  BackupResult run() {
    Status done = job_.restore ? find_stopped_disks() : find_disks();
    if (done && job_.restore) done = revert();
    if (done && job_.kind == BackupJobKind::snapshot) done = create();
    if (done && job_.kind == BackupJobKind::delete_snapshot) done = remove();
    if (!done) {
      result_ = failed_job(BackupError::disk_failed, done.error().message);
      result_.untouched = !touched_;
      return result_;
    }
    for (const SnapshotImage& one : images_) result_.snapshot_disks[one.image.target] = one.disk;
    return result_;
  }

 private:
  // QEMU takes no snapshot below the filter of a capture.
  Status find_disks() {
    for (const char* prefix : {kBackupBitmapPrefix, kReplicationBitmapPrefix}) {
      if (!job_.active) break;
      if (Status free = context_.await_capture(job_.vm.id, prefix, {}); !free) return free;
    }
    auto found = block::find_active_domain(context_.session, job_.vm.id);
    if (!found) return found.error();
    domain_ = std::move(found).value();
    if (job_.active != static_cast<bool>(domain_)) return Error{"the VM has started or stopped"};
    if (!domain_) {
      const Status inspected = find_stopped_disks();
      return inspected ? check_images_unlocked() : inspected;
    }
    auto live = block::inspect_disks(context_.session, domain_.get());
    if (!live) return live.error();
    xml_ = live.value().xml;
    const auto all = block::Monitor(context_.session, domain_.get()).block_nodes();
    if (!all) return all.error();
    // QEMU accepts only the top node, which is libvirt's filter for a disk with copy_on_read.
    for (const auto& [target, node] : live.value().nodes) {
      const std::string filter = "libvirt-CoR-" + target;
      nodes_[target] = all.value().contains(filter) ? filter : node.name;
    }
    return inspect_images();
  }

  Status find_stopped_disks() {
    // This call also connects to libvirt, which has the secrets of the disks.
    const auto guest = block::running_xml(context_.session, job_.vm.id);
    const auto xml = guest ? domain::apply_changes(job_.vm.xml, job_.vm.changes) : guest.error();
    if (!xml) return xml.error();
    xml_ = xml.value();
    return inspect_images();
  }

  // Only a creation needs all disks.
  Status inspect_images() {
    const bool creates = job_.kind == BackupJobKind::snapshot;
    const auto known = block::identified_disks(job_.vm.disks, xml_);
    images_.clear();
    for (const block::WritableDisk& disk : block::writable_disks(xml_)) {
      if (disk.transient) continue;
      if (job_.restore && !job_.restore->order.disks.contains(disk.target)) continue;
      std::optional<std::string> unfit;
      if (disk.shared || disk.passthrough) unfit = "shareable or passed through";
      const auto image = block::find_disk_image(context_.session, xml_, disk.target);
      if (!unfit && !image) return image.error();
      if (!unfit) unfit = kind_without_snapshots(image.value());
      if (unfit && !creates) continue;
      if (unfit) {
        return Error{
            fmt::format("the disk {} is {}. Only qcow2 files and RBD images can have "
                        "snapshots; use `clusterctl backup now {}` instead",
                        disk.target, *unfit, job_.vm.name)};
      }
      const auto content = block::inspect_image(context_, image.value());
      if (!content) return content.error().in("the disk " + disk.target);
      const std::string& backing = content.value().backing_name;
      const SnapshotDisk now{known.at(disk.target).source, content.value().size,
                             backing.empty() ? Digest{} : digest_of(backing)};
      images_.push_back({image.value(), now, content.value()});
    }
    if (images_.size() > kRestoreDiskLimit) return Error{"the VM has too many disks"};
    return creates && images_.empty() ? Error{"the VM has no writable disk"} : ok_status();
  }

  // Otherwise qemu-img would fail on one disk, after it has changed another.
  Status check_images_unlocked() const {
    for (const SnapshotImage& one : images_) {
      if (one.image.path.empty()) continue;
      if (Status free = block::check_unlocked({.image = one.image}); !free) return free;
    }
    return ok_status();
  }

  // Killing qemu-img in the middle would leak clusters, so only a stall ends it.
  Status run_on_image(const SnapshotImage& one, const char* option) {
    touched_ = true;
    const auto ran =
        block::run_qemu_img(steady_, one.image, "snapshot", {option, tag_, one.image.name()});
    return ran ? block::sync_image(one.image) : ran.error().in("the disk " + one.image.target);
  }

  Result<nlohmann::json> node_arguments(const SnapshotImage& one) const {
    const auto node = nodes_.find(one.image.target);
    if (node == nodes_.end()) return Error{"QEMU has no node for the disk " + one.image.target};
    return nlohmann::json{{"device", node->second}, {"name", tag_}};
  }

  // QEMU aborts if an image is written after a migration has handed it over.
  Status run_in_qemu(const char* command, const nlohmann::json& arguments) {
    const auto migrates = libvirt::migrates_externally(virDomainGetName(domain_.get()));
    if (!migrates) return migrates.error();
    if (migrates.value()) return Error{"another program is migrating the guest"};
    if (context_.cancelled()) return Error{"the job was cancelled"};
    touched_ = true;
    const auto ran = block::Monitor(context_.session, domain_.get()).run(command, arguments);
    return ran ? ok_status() : ran.error();
  }

  Status create() {
    Status done = domain_ ? create_in_qemu() : ok_status();
    for (const SnapshotImage& one : images_) {
      if (!domain_ && done) done = run_on_image(one, "-c");
    }
    if (done || !touched_) return done;
    if (inspect_images() && remove()) touched_ = false;
    return done;
  }

  // One transaction gives all disks the same instant.
  Status create_in_qemu() {
    nlohmann::json actions = nlohmann::json::array();
    for (const SnapshotImage& one : images_) {
      const auto arguments = node_arguments(one);
      if (!arguments) return arguments.error();
      actions.push_back({{"type", "blockdev-snapshot-internal-sync"}, {"data", arguments.value()}});
    }
    if (freeze_) (void)freeze_->freeze(false);  // the result has the failure
    const Status created = run_in_qemu("transaction", {{"actions", actions}});
    if (!freeze_) return created;
    (void)freeze_->thaw(context_.cancelled);
    freeze_->describe(result_);
    return created;
  }

  Status remove() {
    for (const SnapshotImage& one : images_) {
      if (!one.content.snapshots.contains(tag_)) continue;
      const auto arguments = domain_ ? node_arguments(one) : nlohmann::json();
      if (!arguments) return arguments.error();
      const Status removed =
          domain_ ? run_in_qemu("blockdev-snapshot-delete-internal-sync", arguments.value())
                  : run_on_image(one, "-d");
      if (!removed) return removed;
    }
    return ok_status();
  }

  Status check_revertible() const {
    for (const auto& [target, ordered] : job_.restore->order.disks) {
      const std::string& wanted = target;
      const auto one = std::ranges::find_if(
          images_, [&](const SnapshotImage& each) { return each.image.target == wanted; });
      if (one == images_.end() || !is_same_disk(one->disk.source, ordered.source) ||
          !one->content.snapshots.contains(tag_)) {
        return Error{fmt::format("the disk {} does not have the snapshot any more", target)};
      }
      // The snapshot has only the clusters of this image.
      const auto is_unchanged = [&](const auto& saved) {
        return is_same_disk(saved.second.source, one->disk.source) &&
               saved.second.backing == one->disk.backing;
      };
      if (std::ranges::none_of(job_.snapshot->disks, is_unchanged)) {
        return Error{fmt::format("the backing file of the disk {} has changed", target)};
      }
    }
    return ok_status();
  }

  Result<block::FirmwareContents> saved_firmware(libvirt::FirmwareStore& store) const {
    if (job_.restore->order.keep_firmware) return block::FirmwareContents();
    const FirmwareFiles& saved = job_.snapshot->firmware;
    const auto files = store.open_exactly(job_.vm.id, job_.vm.name, xml_, saved);
    Status usable = files ? ok_status() : files.error();
    if (usable && files.value().contains(FirmwareKind::uefi)) {
      usable = store.check_new_variables(job_.vm.name, xml_, job_.restore->firmware,
                                         files.value().at(FirmwareKind::uefi));
    }
    if (usable) return files;
    return Error{usable.error().message + ". To revert only the disks, add --keep-firmware"};
  }

  // No bitmap records a revert, so the next backup and the next delta must read everything (D5).
  Status revert_image(const SnapshotImage& one) {
    block::DiskImage top = one.image;
    top.options.erase("backing");  // `qemu-img bitmap` rejects these options
    for (const DirtyBitmap& bitmap : one.content.bitmaps) {
      const auto removed =
          block::run_qemu_img(steady_, top, "bitmap", {"--remove", "--", top.name(), bitmap.name});
      if (!removed) return removed.error().in("the disk " + top.target);
    }
    return run_on_image(one, "-a");
  }

  // The guest ends only after everything that can be checked beforehand.
  Status revert() {
    libvirt::FirmwareStore store(context_.options.firmware, context_.options.state_dir,
                                 context_.log);
    const auto firmware = saved_firmware(store);
    Status done = firmware ? check_revertible() : firmware.error();
    if (!done) return done;
    if (const auto ended = end_guest(context_, {}, job_.vm.id, {}); !ended) return ended.error();
    // QEMU stores its bitmaps when it ends.
    done = inspect_images();
    if (done) done = check_revertible();
    if (done) done = check_images_unlocked();
    for (const SnapshotImage& one : images_) {
      if (done) done = revert_image(one);
    }
    if (!done) return done;
    return replace_firmware(context_, store, job_.vm, xml_, job_.restore->firmware,
                            firmware.value());
  }

  block::JobContext& context_;
  block::JobContext steady_;  // ignores a cancellation
  const RunBackupJob& job_;
  const std::string tag_;
  std::optional<GuestFreeze> freeze_;
  libvirt::Domain domain_;                    // null unless QEMU does the work
  std::map<std::string, std::string> nodes_;  // the name of the top node, by target
  std::string xml_;
  std::vector<SnapshotImage> images_;
  bool touched_ = false;
  BackupResult result_;
};

}  // namespace

BackupResult run_snapshot_job(block::JobContext& context, const RunBackupJob& request,
                              const BackupHooks& hooks) {
  return SnapshotJob(context, request, hooks).run();
}

}  // namespace clusterd::backup
