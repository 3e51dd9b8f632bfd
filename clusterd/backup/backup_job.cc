#include "clusterd/backup/backup_job.h"

#include <algorithm>
#include <optional>
#include <thread>

#include "clusterd/backup/freeze.h"
#include "clusterd/backup/mover_job.h"
#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/config/write_declarations.h"
#include "clusterd/domain/running_devices.h"
#include "resource-agents/block/capture/bitmap_anchor.h"
#include "resource-agents/block/capture/capture.h"
#include "resource-agents/block/capture/capture_record.h"
#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/image/disk_image.h"

namespace clusterd::backup {
namespace {

constexpr Duration kSupervisionInterval{100};
constexpr Duration kMoverExitTimeout{1500};  // a stop or a migration waits for this (D7)
constexpr Duration kLibvirtConnectTimeout{3000};
constexpr Duration kUnrecordedDiskPause{500};
constexpr int kReleaseTries = 20;

// A step returns the job's result if the job ends with it.
using EarlyEnd = std::optional<BackupResult>;

EarlyEnd end_unless(const Status& done, BackupError error) {
  return done ? EarlyEnd() : failed_job(error, done.error().message);
}

FullRead full_read_of(mover::FullRead cause) {
  switch (cause) {
    case mover::FullRead::no_bitmap:
    case mover::FullRead::no_parent:
      return FullRead::bitmap_lost;
    case mover::FullRead::resized:
      return FullRead::disk_changed;
  }
  return FullRead::bitmap_lost;
}

class BackupRun {
 public:
  BackupRun(block::JobContext& context, const RunBackupJob& job, const BackupHooks& hooks)
      : context_(context),
        job_(job),
        hooks_(hooks),
        firmware_(context.options.firmware, context.options.state_dir, context.log),
        options_(mover_options(context)) {
    if (job.quiesce == Quiesce::never) return;
    freeze_.emplace(context, job.vm.id, [this] {
      // The repetition of the job needs the freeze intent.
      if (!is_unrecorded_) hooks_.post(GuestThawed{job_.vm.id, true, ""});
    });
  }

  BackupResult run() {
    EarlyEnd unopened = end_unless_described(describe_vm());
    if (!unopened) unopened = job_.active ? capture_guest() : open_images();
    // BackupExecutor repeats such a job at once, with the disks that it knows by then.
    if (is_unrecorded_) std::this_thread::sleep_for(kUnrecordedDiskPause);
    if (unopened) return *unopened;
    if (EarlyEnd end = end_unless(add_firmware(), BackupError::capture_failed)) return *end;
    request_.point.consistency = !job_.active       ? "stopped"
                                 : result_.quiesced ? "quiesced"
                                                    : mover::kCrashConsistent;
    if (EarlyEnd end = store()) return *end;
    if (EarlyEnd end = capture_ ? release_guest() : await_permission()) return *end;
    if (EarlyEnd end = seal()) return *end;
    if (!capture_) return result_;
    // Without the confirmation the older bitmaps stay, which are just as correct.
    if (const Status kept = capture_->confirm(); !kept) context_.log(kept.error().message);
    return result_;
  }

 private:
  // Fills in everything that does not depend on the instant.
  Status describe_vm() {
    libvirt::Session& session = context_.session;
    if (Status up = session.ensure(libvirt::Clock::now() + kLibvirtConnectTimeout); !up) return up;
    const auto declared = domain::apply_changes(job_.vm.xml, job_.vm.changes);
    if (!declared) return declared.error();
    xml_ = request_.files[mover::kDomainFile] = declared.value();
    const libvirt::Domain found = libvirt::find_domain(session, job_.vm.id);
    if (!found && libvirt::last_error_code() != VIR_ERR_NO_DOMAIN) {
      return libvirt::last_error("cannot find the domain");
    }
    if ((found && virDomainIsActive(found.get()) != 0) != job_.active) {
      return Error{job_.active ? "the VM has stopped" : "the VM has started"};
    }
    if (job_.active) {
      const libvirt::Text live(virDomainGetXMLDesc(found.get(), VIR_DOMAIN_XML_MIGRATABLE));
      if (!live) return libvirt::last_error("cannot read the domain's XML");
      const auto running =
          domain::running_domain(xml_, live.get(), job_.vm.pending, job_.vm.ejected);
      if (!running) return running.error();
      request_.files[mover::kDomainFile] = running.value();
      const auto resolved = block::running_xml(session, job_.vm.id);
      if (!resolved) return resolved.error();
      xml_ = resolved.value();
      if (Status same = check_disks_are_those_of(live.get()); !same) return same;
    }
    request_.point.disks = disks_of_point(
        job_.vm.disks, block::identified_disks(job_.vm.disks, xml_), job_.exclude_disks);
    exclude_passthrough_disks();
    const auto stored = targets_of(request_.point.disks, PointDiskState::stored);
    for (const block::WritableDisk& disk : block::writable_disks(xml_)) {
      if (!stored.contains(disk.target)) continue;
      if (disk.passthrough) {
        return Error{"QEMU does not see the writes to the disk " + disk.target +
                     "; add it to exclude_disks"};
      }
      targets_.insert(disk.target);
      if (disk.shared) shared_.insert(disk.target);
    }
    if (targets_.empty()) return Error{"the VM has no writable disk that is not excluded"};
    request_.point.id = result_.point = job_.point;
    request_.point.vm = job_.vm.id.str();
    request_.point.vm_name = job_.vm.name;
    request_.point.name = job_.point_name;
    request_.point.extra = job_.extra;
    request_.point.time_ms = job_.date.ms;
    request_.point.order = job_.time.ms;
    request_.point.cluster = job_.cluster.str();
    request_.files[mover::kDeclarationFile] = config::write_vm_declaration(job_.vm.declarations);
    request_.seal = false;
    request_.comparison = job_.comparison;
    return ok_status();
  }

  // An exclusion does not bind to a disk that virsh has attached later, so that no backups are lost
  // unnoticed. A passthrough disk has no backups to lose.
  void exclude_passthrough_disks() {
    for (const block::WritableDisk& disk : block::writable_disks(xml_)) {
      if (!disk.passthrough || !job_.exclude_disks.contains(disk.target)) continue;
      for (PointDisk& listed : request_.point.disks) {
        if (listed.target != disk.target || listed.state != PointDiskState::stored) continue;
        listed.state = PointDiskState::excluded;
      }
    }
  }

  // A backup can wait long for its capture. The point must not describe other disks than it has.
  [[nodiscard]] Status check_disks_are_those_of(const std::string& xml) {
    const auto described = block::identified_disks(job_.vm.disks, xml_);
    const auto found = block::identified_disks(job_.vm.disks, xml);
    for (const auto& [target, disk] : found) {
      // Only the record distinguishes a switched disk from another one under the same target.
      if (disk.source.empty() || find_disk(job_.vm.disks, disk.source) != nullptr) continue;
      is_unrecorded_ = true;
      return Error{"the cluster has not recorded the disk " + disk.source + " yet"};
    }
    const auto is_same = [](const auto& a, const auto& b) {
      return a.first == b.first && a.second.id == b.second.id;
    };
    if (std::ranges::equal(described, found, is_same)) return ok_status();
    return Error{"the domain's disks have changed while the backup was prepared"};
  }

  EarlyEnd end_unless_described(const Status& described) const {
    return end_unless(described,
                      is_unrecorded_ ? BackupError::disk_unrecorded : BackupError::capture_failed);
  }

  EarlyEnd capture_guest() {
    while (freeze_ && agent_is_starting(context_.session, job_.vm.id)) {
      if (context_.cancelled()) return failed_job(BackupError::cancelled, "");
      std::this_thread::sleep_for(kSupervisionInterval * 5);
    }
    const Status admitted = context_.await_capture(job_.vm.id, kBackupBitmapPrefix, {});
    if (context_.cancelled()) return failed_job(BackupError::cancelled, "");
    if (EarlyEnd end = end_unless(admitted, BackupError::capture_failed)) return end;
    block::Capture& capture = capture_.emplace(
        context_.session,
        block::CaptureRequest{job_.vm.id, context_.directory, kBackupBitmapPrefix, job_.point,
                              targets_, shared_, context_.options.scratch_reserve});
    if (EarlyEnd end = end_unless(capture.inspect(), BackupError::capture_failed)) return end;
    if (EarlyEnd end = end_unless_described(check_disks_are_those_of(capture.xml()))) return end;
    if (EarlyEnd end = end_unless(capture.reserve(), BackupError::scratch_full)) return end;
    if (EarlyEnd end = end_unless(capture.track(), BackupError::capture_failed)) return end;
    if (context_.cancelled()) return failed_job(BackupError::cancelled, "");
    if (EarlyEnd end = fix_instant()) return end;
    return end_unless(add_sources(capture.connect()), BackupError::capture_failed);
  }

  EarlyEnd fix_instant() {
    if (!freeze_) return end_unless(capture_->begin(), BackupError::capture_failed);
    const bool required = job_.quiesce == Quiesce::require;
    const bool captures = (freeze_->freeze(required) || !required) && !context_.cancelled();
    const Status begun = captures ? capture_->begin() : ok_status();
    Status space = ok_status();
    const Status quiesced = freeze_->thaw([&] {
      if (captures && begun) space = capture_->renew_reserve();
      return !space || context_.cancelled();
    });
    if (!begun) return end_unless(begun, BackupError::capture_failed);
    if (!space || context_.cancelled()) {
      // The job ends only with the thaw, for which neither the guest's writes nor a migration must
      // wait. The caller repeats this until it succeeds.
      (void)block::end_capture(context_.session, context_.directory);
      return space ? failed_job(BackupError::cancelled, "")
                   : end_unless(space, BackupError::scratch_full);
    }
    freeze_->describe(result_);
    return required ? end_unless(quiesced, BackupError::freeze_failed) : std::nullopt;
  }

  EarlyEnd open_images() {
    freeze_.reset();
    result_.quiesced = true;
    for (const std::string& target : targets_) {
      if (EarlyEnd end = end_unless(open_image(target), BackupError::disk_failed)) return end;
    }
    return std::nullopt;
  }

  Status open_image(const std::string& target) {
    const auto image = block::find_disk_image(context_.session, xml_, target);
    const auto node =
        image ? block::inspect_tracked_image(context_, image.value(), kBackupBitmapPrefix,
                                             job_.vm.changed_blocks)
              : image.error();
    if (!node) return node.error();
    std::map<std::string, std::string> bases;
    if (!shared_.contains(target)) {
      bases = usable_bitmaps(node.value().bitmaps, kBackupBitmapPrefix, target);
    }
    return images_.add(context_, image.value(), bases, job_.vm.changed_blocks);
  }

  Status add_sources(Result<std::vector<block::CapturedDisk>> connected) {
    if (!connected) return connected.error();
    for (block::CapturedDisk& disk : std::vector(std::move(connected).value())) {
      request_.disks.push_back(block::pass_disk(disk, options_.descriptors));
      sources_.push_back(std::move(disk));
    }
    return ok_status();
  }

  Status add_firmware() {
    const auto files =
        block::read_firmware(firmware_, job_.vm.id, firmware_.paths(job_.vm.id, job_.vm.name, xml_),
                             job_.vm.firmware, job_.active);
    if (!files) return files.error();
    for (const auto& [kind, bytes] : files.value()) {
      request_.files[firmware_file_name(kind)] = bytes;
    }
    return ok_status();
  }

  EarlyEnd store() {
    // qemu-nbd drops a client that has not made its handshake in 10 s, so this comes last.
    const Status connected = add_sources(images_.connect(block::kConnectionsPerDisk));
    if (EarlyEnd end = end_unless(connected, BackupError::disk_failed)) return end;
    mover::MoverProcess process({mover::repository_of(job_.repository), request_}, options_);
    sources_.clear();
    std::optional<mover::Reply> reply;
    EarlyEnd abandoned;
    while (!abandoned && !(reply = process.wait(kSupervisionInterval))) {
      if (capture_) abandoned = end_unless(capture_->renew_reserve(), BackupError::scratch_full);
      if (capture_ && !abandoned) {
        abandoned = end_unless(capture_->check_guest_stays(), BackupError::capture_failed);
      }
      if (context_.cancelled()) abandoned = failed_job(BackupError::cancelled, "");
    }
    if (abandoned) {
      process.cancel();
      // While the mover exits, the guest would fill the file system, or its migration would fail.
      // The caller repeats this until it succeeds.
      if (abandoned->error != BackupError::cancelled) {
        (void)block::end_capture(context_.session, context_.directory);
      }
      (void)process.wait(kMoverExitTimeout);
      return abandoned;
    }
    const auto outcome = mover::expect<mover::BackedUp>(*reply);
    if (const auto* failure = std::get_if<mover::Failure>(&outcome)) {
      // To the mover, a block that did not fit into the scratch file looks like a faulty disk.
      const Status space = capture_ ? capture_->renew_reserve() : ok_status();
      if (space || failure->code != mover::FailureCode::source_failed) return failed_job(*failure);
      return failed_job(BackupError::scratch_full, space.error().message + "; " + failure->message);
    }
    const Status intact = capture_ ? capture_->check_scratch() : ok_status();
    if (EarlyEnd end = end_unless(intact, BackupError::scratch_full)) return end;
    record(std::get<mover::BackedUp>(outcome));
    return std::nullopt;
  }

  void record(const mover::BackedUp& stored) {
    seal_ = {stored.point, stored.stamp, job_.active};
    result_.read_back = ReadBack{stored.new_bytes, stored.data_bytes};
    result_.bytes_read = stored.point.bytes_read;
    result_.bytes_written = stored.point.bytes_added;
    result_.disks = stored.point.disks;
    result_.parent = stored.parent;
    result_.bytes_compared = stored.bytes_compared;
    result_.difference = stored.difference;
    for (const auto& [target, cause] : stored.full_reads) {
      // The earlier causes in the enumeration are the more important ones.
      const FullRead read = shared_.contains(target) ? FullRead::shared_disk : full_read_of(cause);
      result_.full_read = std::min(read, result_.full_read.value_or(read));
    }
  }

  // The guest must not pay for its capture while the point is read back.
  EarlyEnd release_guest() {
    Status released = block::release_capture(context_.session, context_.directory);
    for (int tries = 1; !released && tries < kReleaseTries; ++tries) {
      if (context_.cancelled()) return failed_job(BackupError::cancelled, "");
      std::this_thread::sleep_for(kSupervisionInterval);
      released = block::release_capture(context_.session, context_.directory);
    }
    // The stored data is sound in any case, and the caller ends the capture.
    if (!released) context_.log(released.error().message);
    return std::nullopt;
  }

  EarlyEnd await_permission() {
    images_ = {};
    hooks_.post(DisksRead{job_.job});
    while (!hooks_.may_seal()) {
      if (context_.cancelled()) return failed_job(BackupError::cancelled, "");
      std::this_thread::sleep_for(kSupervisionInterval / 10);
    }
    return std::nullopt;
  }

  EarlyEnd seal() {
    mover::MoverOptions options = mover_options(context_);
    options.on_progress = [this](const mover::Progress& progress) {
      context_.progress(result_.bytes_read + progress.done, result_.bytes_read + progress.total);
    };
    const auto sealed = mover::run_mover(mover::repository_of(job_.repository), seal_,
                                         std::move(options), context_.cancelled);
    const auto* failure = std::get_if<mover::Failure>(&sealed);
    return failure != nullptr ? failed_job(*failure) : EarlyEnd();
  }

  block::JobContext& context_;
  const RunBackupJob& job_;
  const BackupHooks& hooks_;
  libvirt::FirmwareStore firmware_;
  bool is_unrecorded_ = false;  // a disk of the guest is unknown; `freeze_` reads this at its end
  std::optional<GuestFreeze> freeze_;
  std::string xml_;  // of the running domain, or else the declared one
  std::set<std::string> targets_;
  std::set<std::string> shared_;
  std::optional<block::Capture> capture_;  // of an active VM
  block::ServedImages images_;             // of a stopped VM
  std::vector<block::CapturedDisk> sources_;
  mover::MoverOptions options_;
  mover::Backup request_;
  mover::Seal seal_;
  BackupResult result_;
};

}  // namespace

BackupResult run_backup(block::JobContext& context, const RunBackupJob& request,
                        const BackupHooks& hooks) {
  return BackupRun(context, request, hooks).run();
}

}  // namespace clusterd::backup
