#include "resource-agents/site/sender/domain_source.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>

#include <algorithm>
#include <chrono>
#include <thread>
#include <vector>

#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/domain/running_devices.h"
#include "clusterd/os/file.h"
#include "resource-agents/block/capture/bitmap_anchor.h"
#include "resource-agents/block/capture/capture.h"
#include "resource-agents/block/guest/active_domain.h"
#include "resource-agents/block/guest/point_firmware.h"
#include "resource-agents/block/image/disk_image.h"
#include "resource-agents/site/delta/replicator_result.h"

namespace clusterd::site {
namespace {

using block::CapturedDisk;
using block::JobContext;

constexpr int kSourceConnections = 2;  // one for the bitmap, and one for the allocation
constexpr Duration kCaptureWait{5000};
// A file that is written twice within this time may keep its time of modification.
constexpr Duration kFileTimeResolution{100};
constexpr const char* kNoStamp = "-;";

// Returns a text that changes when the regular file does. A new time is marked if `mark_new` is
// set.
std::string file_stamp(const std::string& path, bool mark_new) {
  struct stat status {};
  if (::stat(path.c_str(), &status) != 0 || !S_ISREG(status.st_mode)) return kNoStamp;
  const auto modified = std::chrono::seconds(status.st_mtim.tv_sec) +
                        std::chrono::nanoseconds(status.st_mtim.tv_nsec);
  const auto age = std::chrono::system_clock::now().time_since_epoch() - modified;
  return fmt::format("{} {} {} {};", status.st_ino, status.st_size, modified.count(),
                     mark_new && std::chrono::abs(age) < kFileTimeResolution);
}

Result<std::set<std::string>> replicated_targets(const std::string& xml) {
  std::set<std::string> targets;
  for (const block::WritableDisk& disk : block::writable_disks(xml)) {
    if (disk.passthrough || disk.shared) {
      return Error{"the disk " + disk.target +
                   " cannot be replicated, because QEMU does not see all writes to it"};
    }
    targets.insert(disk.target);
  }
  if (targets.size() > kMaxDeltaDisks) return Error{"the VM has too many disks for replication"};
  return targets;
}

void add_disk(SourceState& state, const std::string& target, const block::BlockNode& node) {
  state.sizes[target] = node.size;
  std::set<std::string>& points = state.bitmaps[target];
  std::set<std::string> unchanged;
  for (const DirtyBitmap& bitmap : node.bitmaps) {
    for (const auto& usable : usable_bitmaps({bitmap}, kReplicationBitmapPrefix, target)) {
      points.insert(usable.first);
      if (bitmap.empty &&
          (state.sizes.size() == 1 || state.unchanged_since.contains(usable.first))) {
        unchanged.insert(usable.first);
      }
    }
  }
  state.unchanged_since = std::move(unchanged);
}

// The part of reading that does not depend on whether the VM is active.
class DomainSource : public VmSource {
 public:
  DomainSource(SourceContext context, VmId id, const SentVm& sent)
      : context_(std::move(context)),
        id_(id),
        sent_(sent),
        firmware_(context_.runner.options().firmware, context_.runner.options().state_dir,
                  context_.runner.options().log) {}

  [[nodiscard]] bool active() const final { return sent_.active; }

  Result<Spool> read(const ReadOrder& order) final {
    Result<Spool> spool = Error{"the VM was not read"};
    if (Status ran = run_job([&](JobContext& job) { spool = read_in(job, order); }); !ran) {
      return ran.error();
    }
    return spool;
  }

 protected:
  [[nodiscard]] virtual Result<Spool> read_in(JobContext& job, const ReadOrder& order) = 0;

  Status run_job(const std::function<void(JobContext&)>& body) {
    Status outcome = ok_status();
    const Status ran =
        context_.runner.run_job(context_.session, context_.cancelled, [&](JobContext& job) {
          try {
            body(job);
          } catch (const std::exception& error) {  // such as a path that JSON cannot represent
            outcome = Error{error.what()};
          }
        });
    return ran ? outcome : ran;
  }

  // Returns null for a stopped VM. Fails if libvirt disagrees with the engine.
  Result<libvirt::Domain> find_domain() {
    auto found = block::find_active_domain(context_.session, id_);
    if (found && (found.value() != nullptr) != active()) {
      return Error{active() ? "the VM has stopped" : "the VM has started"};
    }
    return found;
  }

  Result<PackedFirmware> read_firmware(const ReadOrder& order) {
    PackedFirmware packed;
    if (!order.with_firmware) return packed;
    const auto files =
        block::read_firmware(firmware_, id_, firmware_paths(), sent_.vm.firmware, active());
    if (!files) return files.error();
    for (const auto& [kind, bytes] : files.value()) {
      auto file = pack_firmware(bytes);
      if (!file) return file.error();
      packed[kind] = std::move(file).value();
    }
    return packed;
  }

  [[nodiscard]] FirmwarePaths firmware_paths() const {
    return firmware_.paths(id_, sent_.vm.name, xml_);
  }

  // Runs the packer on `disks`, and calls `supervise` while it works.
  Result<Spool> pack(const JobContext& job, PackRequest request, std::vector<CapturedDisk> disks,
                     const std::function<Status()>& supervise) {
    const std::string path = job.directory + "/parts";
    Descriptor file(::open(path.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!file) return system_error("cannot create " + path, errno);
    std::vector<int> descriptors{file.get(), job.lock_fd};
    request.file = 3;
    for (std::size_t i = 0; i < disks.size(); ++i) {
      PackedDisk& disk = request.disks.at(i);
      const block::SourceDisk source = block::pass_disk(disks[i], descriptors);
      disk.export_name = source.export_name;
      disk.sockets = source.sockets;
      if (disk.bitmap.empty()) continue;
      const auto bitmap = source.bitmaps.find(disk.bitmap);
      if (bitmap == source.bitmaps.end()) return Error{disk.target + " has lost its bitmap"};
      disk.bitmap = bitmap->second;
    }
    const ReplicatorResult result =
        run_replicator("pack", to_bytes(request), descriptors, job.options.stall_timeout, [&] {
          return job.cancelled() ? Error{"clusterd-replicator was interrupted"} : supervise();
        });
    if (!result.status) return result.status.error();
    return Result<Spool>(Spool(std::move(file)));
  }

  const SourceContext context_;
  const VmId id_;
  const SentVm sent_;
  libvirt::FirmwareStore firmware_;
  std::string xml_;  // of the last inspection
};

Result<Spool> with_firmware(Result<Spool> packed, PackedFirmware firmware,
                            block::PauseOutcome pause = {}) {
  if (!packed) return packed;
  Spool spool = std::move(packed).value();
  spool.firmware = std::move(firmware);
  spool.pause = pause;
  return Result<Spool>(std::move(spool));
}

class ActiveSource final : public DomainSource {
 public:
  using DomainSource::DomainSource;

  Result<SourceState> inspect() override {
    const auto domain = find_domain();
    if (!domain) return domain.error();
    const auto live = block::inspect_disks(context_.session, domain.value().get());
    if (!live) return live.error();
    xml_ = live.value().xml;
    const auto targets = replicated_targets(xml_);
    if (!targets) return targets.error();
    SourceState state;
    for (const std::string& target : targets.value()) {
      const auto node = live.value().nodes.find(target);
      if (node == live.value().nodes.end()) return Error{"QEMU has no block node for " + target};
      add_disk(state, target, node->second);
    }
    // After a migration, QEMU loads an image's tables and bitmaps only when the guest is resumed.
    const bool tracked = std::any_of(state.bitmaps.begin(), state.bitmaps.end(),
                                     [](const auto& disk) { return !disk.second.empty(); });
    if (!tracked && !block::is_guest_running(domain.value().get())) {
      return Error{"the guest is paused; its replication begins when it is resumed"};
    }
    for (const auto& file : firmware_paths()) state.stamp += file_stamp(file.second, true);
    return state;
  }

 private:
  Result<Spool> read_in(JobContext& job, const ReadOrder& order) override {
    const Status admitted = job.await_capture(id_, kReplicationBitmapPrefix, kCaptureWait);
    if (!admitted) return admitted.error();
    block::CaptureRequest request{.domain = id_,
                                  .directory = job.directory,
                                  .prefix = kReplicationBitmapPrefix,
                                  .point = order.new_bitmap,
                                  .reserve = job.options.scratch_reserve,
                                  .connections = kSourceConnections,
                                  .kept_points = order.kept_bitmaps};
    for (const PackedDisk& disk : order.pack.disks) request.targets.insert(disk.target);
    if (request.targets.empty()) return read_without_disks(job, order);
    block::Capture capture(job.session, request);
    if (const Status found = capture.inspect(); !found) return found.error();
    const auto targets = replicated_targets(capture.xml());
    if (!targets || targets.value() != request.targets) return Error{"the VM's disks have changed"};
    using block::Capture;
    for (const auto step : {&Capture::reserve, &Capture::track}) {
      if (job.cancelled()) return Error{"the capture was cancelled"};
      if (const Status done = (capture.*step)(); !done) return done.error();
    }
    // A window in the past makes the capture begin at once, without a pause.
    const auto pause = capture.begin_at(order.window.value_or(block::PauseWindow()), job.cancelled);
    if (!pause) return pause.error();
    auto firmware = read_firmware(order);
    if (!firmware) return firmware.error();
    auto disks = capture.connect();
    if (!disks) return disks.error();
    return with_firmware(
        pack(job, order.pack, std::move(disks).value(), [&] { return capture.renew_reserve(); }),
        std::move(firmware).value(), pause.value());
  }

  Result<Spool> read_without_disks(const JobContext& job, const ReadOrder& order) {
    auto firmware = read_firmware(order);
    if (!firmware) return firmware.error();
    // A VM without disks needs no pause, but the other site accepts no instant in advance.
    const auto ready = libvirt::Clock::now();
    if (order.window) std::this_thread::sleep_until(order.window->latest);
    return with_firmware(pack(job, order.pack, {}, ok_status), std::move(firmware).value(),
                         {.covered = true, .ready = ready});
  }
};

class StoppedSource final : public DomainSource {
 public:
  using DomainSource::DomainSource;

  Result<SourceState> inspect() override {
    if (const auto domain = find_domain(); !domain) return domain.error();
    if (const Status found = xml_.empty() ? find_images() : ok_status(); !found)
      return found.error();
    SourceState state;
    state.stamp = fmt::format("stopped {};", sent_.run.value);
    state.stamp_covers_disks = true;
    for (const block::DiskImage& image : images_) {
      const block::ActingAs acting(image.user);
      state.stamp += file_stamp(image.path, false);
      if (state.stamp.ends_with(kNoStamp)) state.stamp_covers_disks = false;
    }
    if (state.stamp + block::digest_backing_files(backing_files_) == state_.stamp) return state_;
    Status inspected = ok_status();
    std::vector<std::string> backing_files;
    const Status ran = run_job([&](JobContext& job) {
      for (const block::DiskImage& image : images_) {
        const auto node = block::inspect_tracked_image(job, image, kReplicationBitmapPrefix,
                                                       sent_.changed_blocks);
        if (!node) return void(inspected = node.error());
        add_disk(state, image.target, node.value());
        const std::vector<std::string>& files = node.value().backing_files;
        backing_files.insert(backing_files.end(), files.begin(), files.end());
      }
    });
    if (!ran || !inspected) return ran ? inspected.error() : ran.error();
    backing_files_ = std::move(backing_files);
    for (const std::string& file : backing_files_) {
      if (file_stamp(file, false) == kNoStamp) state.stamp_covers_disks = false;
    }
    state.stamp += block::digest_backing_files(backing_files_);
    return state_ = state;
  }

 private:
  Status find_images() {
    const auto xml = domain::apply_changes(sent_.vm.xml, sent_.vm.changes);
    const auto targets = xml ? replicated_targets(xml.value()) : xml.error();
    if (!targets) return targets.error();
    images_.clear();
    for (const std::string& target : targets.value()) {
      auto image = block::find_disk_image(context_.session, xml.value(), target);
      if (!image) return image.error();
      images_.push_back(std::move(image).value());
    }
    xml_ = xml.value();
    return ok_status();
  }

  Result<Spool> read_in(JobContext& job, const ReadOrder& order) override {
    // After a failure, inspect() must not trust what it knows of a disk that has no stamp.
    const std::string stamp = std::exchange(state_.stamp, "");
    auto firmware = read_firmware(order);
    if (!firmware) return firmware.error();
    block::ServedImages served;
    for (std::size_t i = 0; i < images_.size(); ++i) {
      const PackedDisk& disk = order.pack.disks.at(i);
      std::map<std::string, std::string> bases;
      if (!disk.bitmap.empty()) {
        bases[disk.bitmap] = disk_bitmap_name(kReplicationBitmapPrefix, disk.bitmap, disk.target);
      }
      const Status added = served.add(job, images_[i], bases, sent_.changed_blocks);
      if (!added) return added.error();
    }
    auto disks = served.connect(kSourceConnections);
    if (!disks) return disks.error();
    auto packed = pack(job, order.pack, std::move(disks).value(), ok_status);
    if (packed) state_.stamp = stamp;
    return with_firmware(std::move(packed), std::move(firmware).value());
  }

  std::vector<block::DiskImage> images_;    // in the order of their targets
  std::vector<std::string> backing_files_;  // of all images
  SourceState state_;
};

}  // namespace

std::unique_ptr<VmSource> make_vm_source(SourceContext context, VmId id, const SentVm& sent) {
  if (sent.active) return std::make_unique<ActiveSource>(std::move(context), id, sent);
  return std::make_unique<StoppedSource>(std::move(context), id, sent);
}

}  // namespace clusterd::site
