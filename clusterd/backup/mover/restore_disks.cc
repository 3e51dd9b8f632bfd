// Writes a restore point to disks over NBD, or only proves that its data is readable.
#include <fmt/core.h>
#include <libnbd.h>
#include <sys/socket.h>

#include <algorithm>
#include <atomic>
#include <cstring>
#include <deque>
#include <memory>
#include <span>
#include <vector>

#include "clusterd/backup/mover/context.h"
#include "clusterd/backup/mover/jobs.h"
#include "clusterd/backup/mover/mounted_point.h"
#include "clusterd/backup/mover/segment_file.h"
#include "resource-agents/block/nbd/nbd_source.h"

namespace clusterd::mover {
namespace {

constexpr std::size_t kRestoreBlock = 64 * 1024;    // the unit that is compared and kept sparse
constexpr std::size_t kRestorePiece = 1024 * 1024;  // the unit that is read
constexpr std::size_t kSegmentsPerFlush = 2048;
constexpr std::uint64_t kBootBytes = 4096;
constexpr std::size_t kVerifyThreads = 4;

using TargetHandle = std::unique_ptr<nbd_handle, decltype(&nbd_close)>;

Failure disk_not_in_point(const std::string& target) {
  return {FailureCode::point_missing, "the restore point has no disk " + target};
}

// Fills `piece` from the offset `within` of a segment of the point that is mounted at `root`.
std::optional<Failure> read_piece(const std::string& root, const ManifestDisk& disk,
                                  std::uint64_t index, std::uint64_t within,
                                  std::span<char> piece) {
  const std::string path = root + "/" + segment_path(disk.target, index);
  if (read_segment_once(path, disk.segment_length(index), within, piece) == 0) return std::nullopt;
  return Failure{FailureCode::repository_damaged,
                 fmt::format("cannot read byte {} of {} from the restore point",
                             index * disk.segment_size + within, disk.target)};
}

// Reads the segments that it takes from `next`, and adds their lengths to `done`. The blocks that
// are not zeros are also added to `allocated`.
std::optional<Failure> verify_segments(const std::string& root, const ManifestDisk& disk,
                                       std::atomic<std::uint64_t>& next,
                                       std::atomic<std::uint64_t>& done,
                                       std::atomic<std::uint64_t>& allocated) {
  const std::vector<char> zeros(kRestoreBlock);
  std::vector<char> buffer(kRestorePiece);
  for (std::uint64_t index = next++; index < disk.stamps.size(); index = next++) {
    if (disk.stamps[index] == kZeroSegment) continue;
    const std::uint64_t length = disk.segment_length(index);
    for (std::uint64_t within = 0; within < length; within += kRestorePiece) {
      const std::size_t size = std::min<std::uint64_t>(kRestorePiece, length - within);
      if (auto failure = read_piece(root, disk, index, within, {buffer.data(), size})) {
        return failure;
      }
      for (std::size_t at = 0; at < size; at += kRestoreBlock) {
        const std::size_t block = std::min(kRestoreBlock, size - at);
        if (std::memcmp(&buffer[at], zeros.data(), block) != 0) allocated += block;
      }
      done += size;
    }
  }
  return std::nullopt;
}

// Writes one disk. Each connection belongs to one task.
class DiskRestore {
 public:
  DiskRestore(const TargetDisk& target, Restored& totals) : target_(target), totals_(totals) {}

  // QEMU drops a connection whose handshake is late, so this precedes any access to the repository.
  [[nodiscard]] std::optional<Failure> connect(Duration timeout) {
    if (target_.sockets.size() < 2) {
      return Failure{FailureCode::internal, "the request has too few connections"};
    }
    auto reader = block::NbdSource::connect({target_.target, "", {target_.sockets[0]}, {}}, timeout,
                                            cancelled);
    if (!reader) return Failure{FailureCode::target_failed, reader.error().message};
    reader_.emplace(std::move(reader).value());
    for (const int socket : std::span(target_.sockets).subspan(1)) {
      nbd_handle* nbd = handles_.emplace_back(nbd_create(), &nbd_close).get();
      // QEMU then accepts the end of a disk that is no multiple of the device's block size.
      if (nbd == nullptr || nbd_set_request_block_size(nbd, false) != 0 ||
          nbd_connect_socket(nbd, socket) != 0) {
        return failed("open");
      }
    }
    return std::nullopt;
  }

  // Selects the segments that may differ from the point. Writes nothing.
  [[nodiscard]] std::optional<Failure> plan(const MountedPoint& point) {
    root_ = point.root();
    disk_ = point.content().manifest.find_disk(target_.target);
    if (disk_ == nullptr) return disk_not_in_point(target_.target);
    if (nbd_get_size(handles_.front().get()) < static_cast<std::int64_t>(disk_->size)) {
      return Failure{FailureCode::target_failed,
                     fmt::format("{} has less than {} bytes", target_.target, disk_->size)};
    }
    const std::vector<bool> changed = changed_segments(point);
    // A disk that cannot report its holes is written in full, which may repair it.
    auto holes = reader_->zero_segments(changed, disk_->segment_size);
    holes_ = holes ? std::move(holes).value() : std::vector<bool>(changed.size(), false);
    for (std::uint64_t index = 1; index < changed.size(); ++index) {
      const bool stays_empty = holes_[index] && disk_->stamps[index] == kZeroSegment;
      if (changed[index] && !stays_empty) segments_.push_back(index);
    }
    return std::nullopt;
  }

  [[nodiscard]] std::uint64_t planned_bytes() const {
    std::uint64_t bytes = disk_->size == 0 ? 0 : disk_->segment_length(0);
    for (const std::uint64_t index : segments_) bytes += disk_->segment_length(index);
    return bytes;
  }

  // The boot sector is erased first and written last. A partly restored disk is therefore unlikely
  // to boot even if the cluster's record of the restore is lost.
  [[nodiscard]] std::optional<Failure> erase_start() {
    nbd_handle* nbd = handles_.front().get();
    if (disk_->size != 0 && nbd_zero(nbd, std::min(disk_->size, kBootBytes), 0, 0) != 0) {
      return failed("write");
    }
    return flush(nbd);
  }
  [[nodiscard]] std::optional<Failure> write_start() {
    Buffers buffers;
    nbd_handle* nbd = handles_.front().get();
    auto failure = disk_->size == 0 ? std::nullopt : write_segment(nbd, 0, buffers);
    return failure ? failure : flush(nbd);
  }

  // Returns the tasks that write all other segments together.
  [[nodiscard]] std::vector<std::function<std::optional<Failure>()>> writers() {
    std::vector<std::function<std::optional<Failure>()>> tasks;
    for (const TargetHandle& handle : handles_) {
      tasks.emplace_back([this, nbd = handle.get()] {
        Buffers buffers;
        for (std::size_t next = next_++; next < segments_.size(); next = next_++) {
          if (auto failure = write_segment(nbd, segments_[next], buffers)) return failure;
          // A single flush at the end could take so long that it would count as a stall.
          if (next % kSegmentsPerFlush != kSegmentsPerFlush - 1) continue;
          if (auto failure = flush(nbd)) return failure;
        }
        return flush(nbd);
      });
    }
    return tasks;
  }

  void interrupt() const {
    for (const int socket : target_.sockets) ::shutdown(socket, SHUT_RDWR);
  }

 private:
  struct Buffers {
    std::vector<char> wanted = std::vector<char>(kRestorePiece);
    std::vector<char> present = std::vector<char>(kRestorePiece);
  };
  enum class Block : std::uint8_t { unchanged, zeros, data };

  // The disk equals an earlier point outside the changes since then, and that point equals this one
  // wherever their stamps are equal.
  [[nodiscard]] std::vector<bool> changed_segments(const MountedPoint& point) const {
    std::vector<bool> changed(disk_->stamps.size(), true);
    for (const auto& [base, ranges] : target_.changes) {
      const auto manifest = point.manifest_of(base);
      const ManifestDisk* then = manifest ? manifest->find_disk(target_.target) : nullptr;
      if (!then || then->size != disk_->size || then->segment_size != disk_->segment_size) continue;
      for (std::size_t index = 0; index < changed.size(); ++index) {
        changed[index] = then->stamps[index] != disk_->stamps[index];
      }
      for (const auto& [begin, end] : ranges) {
        for (std::uint64_t index = begin / disk_->segment_size;
             index < changed.size() && index * disk_->segment_size < end; ++index) {
          changed[index] = true;
        }
      }
      break;
    }
    return changed;
  }

  [[nodiscard]] std::optional<Failure> write_segment(nbd_handle* nbd, std::uint64_t index,
                                                     Buffers& buffers) {
    const std::uint64_t length = disk_->segment_length(index);
    for (std::uint64_t within = 0; within < length; within += kRestorePiece) {
      const std::size_t size = std::min<std::uint64_t>(kRestorePiece, length - within);
      const std::span<char> wanted(buffers.wanted.data(), size);
      const std::uint64_t offset = index * disk_->segment_size + within;
      if (disk_->stamps[index] == kZeroSegment) {
        std::fill(wanted.begin(), wanted.end(), '\0');
      } else if (auto failure = read_piece(root_, *disk_, index, within, wanted)) {
        return failure;
      }
      // A block that cannot be read is written, which may repair it.
      char* present = buffers.present.data();
      if (holes_[index]) {
        std::fill_n(present, size, '\0');
      } else if (!target_.compare || nbd_pread(nbd, present, size, offset, 0) != 0) {
        present = nullptr;
      }
      if (auto failure = write_piece(nbd, offset, wanted, present)) return failure;
      std::atomic_ref(totals_.bytes_read) += size;
    }
    return std::nullopt;
  }

  [[nodiscard]] std::optional<Failure> write_piece(nbd_handle* nbd, std::uint64_t offset,
                                                   std::span<const char> wanted,
                                                   const char* present) {
    static const std::vector<char> zeros(kRestoreBlock);
    const auto classify = [&](std::size_t at) {
      const std::size_t size = std::min(kRestoreBlock, wanted.size() - at);
      if (present && std::memcmp(&wanted[at], present + at, size) == 0) return Block::unchanged;
      return std::memcmp(&wanted[at], zeros.data(), size) == 0 ? Block::zeros : Block::data;
    };
    for (std::size_t begin = 0, end = 0; begin < wanted.size(); begin = end) {
      const Block kind = classify(begin);
      do {
        end = std::min(end + kRestoreBlock, wanted.size());
      } while (end < wanted.size() && classify(end) == kind);
      if (kind == Block::unchanged) continue;
      const int result = kind == Block::zeros
                             ? nbd_zero(nbd, end - begin, offset + begin, 0)
                             : nbd_pwrite(nbd, &wanted[begin], end - begin, offset + begin, 0);
      if (result != 0) return failed("write");
      std::atomic_ref(totals_.bytes_written) += end - begin;
    }
    return std::nullopt;
  }

  [[nodiscard]] std::optional<Failure> flush(nbd_handle* nbd) const {
    return nbd_flush(nbd, 0) == 0 ? std::nullopt : std::optional(failed("flush"));
  }

  [[nodiscard]] Failure failed(const char* verb) const {
    const char* cause = nbd_get_error();
    return {FailureCode::target_failed,
            fmt::format("cannot {} {}: {}", verb, target_.target, cause ? cause : "unknown error")};
  }

  const TargetDisk& target_;
  Restored& totals_;
  std::optional<block::NbdSource> reader_;
  std::vector<TargetHandle> handles_;
  std::string root_;
  const ManifestDisk* disk_ = nullptr;
  std::vector<bool> holes_;  // for each segment, whether the disk certainly has zeros there
  std::vector<std::uint64_t> segments_;  // to write, except the first
  std::atomic<std::size_t> next_{0};     // in segments_
};

}  // namespace

Reply perform(const Restic& restic, const Restore& request) {
  Restored totals;
  std::deque<DiskRestore> disks;
  const Duration timeout(restic.repository().stall_timeout_ms);
  for (const TargetDisk& target : request.disks) {
    auto failure = disks.emplace_back(target, totals).connect(timeout);
    if (failure) return std::move(*failure);
  }
  // Only the catalog has the points to which the changes refer.
  const bool has_changes = std::ranges::any_of(
      request.disks, [](const TargetDisk& disk) { return !disk.changes.empty(); });
  auto opened = has_changes
                    ? MountedPoint::open(restic, request.vm, request.point)
                    : MountedPoint::reopen(restic, request.vm, request.point, request.snapshot);
  if (auto* failure = std::get_if<Failure>(&opened)) return std::move(*failure);
  MountedPoint& point = std::get<MountedPoint>(opened);
  std::uint64_t total = 0;
  MountedWork work;
  work.progress = [&] {
    const std::uint64_t done = std::atomic_ref(totals.bytes_read).load();
    if (total != 0 && done < total) send_progress({done, total});
    return done;
  };
  work.interrupt = [&] { std::ranges::for_each(disks, &DiskRestore::interrupt); };
  const auto for_each_disk = [&](const std::function<std::optional<Failure>(DiskRestore&)>& step) {
    work.tasks.clear();
    for (DiskRestore& disk : disks) work.tasks.emplace_back([&] { return step(disk); });
    return point.run(work);
  };
  auto failure = for_each_disk([&](DiskRestore& disk) { return disk.plan(point); });
  if (failure) return std::move(*failure);
  for (const DiskRestore& disk : disks) total += disk.planned_bytes();
  failure = for_each_disk(&DiskRestore::erase_start);
  for (auto disk = disks.begin(); !failure && disk != disks.end(); ++disk) {
    work.tasks = disk->writers();
    failure = point.run(work);
  }
  if (!failure) failure = for_each_disk(&DiskRestore::write_start);
  if (failure) return std::move(*failure);
  send_progress({total, total});
  return totals;
}

Reply perform(const Restic& restic, const Verify& request) {
  auto opened = MountedPoint::reopen(restic, request.vm, request.point, request.snapshot);
  if (auto* failure = std::get_if<Failure>(&opened)) return std::move(*failure);
  MountedPoint& point = std::get<MountedPoint>(opened);
  std::vector<const ManifestDisk*> disks;
  std::uint64_t total = 0;
  for (const std::string& target : request.targets) {
    disks.push_back(point.content().manifest.find_disk(target));
    if (disks.back() == nullptr) return disk_not_in_point(target);
    total += disks.back()->data_bytes();
  }
  std::atomic<std::uint64_t> done{0};
  MountedWork work;
  work.report_bytes(done, total);
  Verified verified;
  for (const ManifestDisk* disk : disks) {
    std::atomic<std::uint64_t> allocated{0};
    std::atomic<std::uint64_t> next{0};
    work.tasks.assign(kVerifyThreads,
                      [&] { return verify_segments(point.root(), *disk, next, done, allocated); });
    if (auto failure = point.run(work)) return std::move(*failure);
    verified.allocated[disk->target] = allocated.load();
  }
  return verified;
}

}  // namespace clusterd::mover
