#include "resource-agents/site/replicator/packer.h"

#include <unistd.h>

#include <algorithm>

#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"
#include "clusterd/os/helper/caller.h"
#include "resource-agents/block/nbd/nbd_source.h"

namespace clusterd::site {
namespace {

using block::NbdSource;

constexpr Duration kSourceTimeout{60'000};
// Finding the zeros of a window costs more than reading this many blocks.
constexpr std::ptrdiff_t kBlocksWorthAZeroScan = 256;

BlockHash replica_hash(const PackedDisk& disk, std::uint64_t offset) {
  const std::uint64_t index = offset / kDeltaBlock - disk.first_hash;
  return index < disk.hashes.size() ? disk.hashes[index] : BlockHash{};
}

class Packer {
 public:
  explicit Packer(const PackRequest& request) : request_(request), next_(request.begin) {}

  Status run() {
    // QEMU drops a connection whose handshake is late, so all of them come first.
    for (const PackedDisk& disk : request_.disks) {
      if (Status connected = connect(disk); !connected) return connected;
    }
    while (next_ != request_.end && next_.disk < sources_.size()) {
      if (Status packed = pack_window(); !packed) return packed;
      if (is_full()) return ok_status();
    }
    return write_part();
  }

 private:
  Status connect(const PackedDisk& disk) {
    block::SourceDisk described{disk.target, disk.export_name, disk.sockets, {}};
    if (!disk.bitmap.empty()) described.bitmaps[""] = disk.bitmap;
    auto source = NbdSource::connect(described, kSourceTimeout, helper::cancelled);
    if (!source) return source.error();
    if (source.value().size() != disk.size) return Error{disk.target + " has changed its size"};
    sources_.push_back(std::move(source).value());
    return ok_status();
  }

  Status pack_window() {
    helper::repeat_progress();
    const PackedDisk& disk = request_.disks[next_.disk];
    NbdSource& source = sources_[next_.disk];
    const std::uint64_t limit = next_.disk == request_.end.disk ? request_.end.offset : disk.size;
    const std::uint64_t begin = next_.offset;
    const std::uint64_t end = std::min(limit, begin + NbdSource::kBitmapWindow);
    const Result<std::vector<bool>> selected =
        disk.bitmap.empty() ? std::vector<bool>(block_count(end - begin), true)
                            : source.dirty_segments(disk.bitmap, kDeltaBlock, begin, end);
    if (!selected) return selected.error();
    const std::vector<bool>& wanted = selected.value();
    const Result<std::vector<bool>> zeros =
        std::count(wanted.begin(), wanted.end(), true) < kBlocksWorthAZeroScan
            ? std::vector<bool>(wanted.size(), false)
            : source.zero_segments(wanted, kDeltaBlock, begin);
    if (!zeros) return zeros.error();
    for (std::size_t i = 0; i < wanted.size(); ++i) {
      if (!wanted[i]) continue;
      next_.offset = begin + i * kDeltaBlock;
      if (builder_.full()) {
        if (Status written = write_part(); !written || is_full()) return written;
      }
      if (Status packed = pack_block(disk, source, zeros.value()[i]); !packed) return packed;
    }
    next_ = end == disk.size ? DiskPosition{next_.disk + 1, 0} : DiskPosition{next_.disk, end};
    return ok_status();
  }

  Status pack_block(const PackedDisk& disk, NbdSource& source, bool is_zero) {
    const std::uint64_t offset = next_.offset;
    const std::uint64_t length = std::min(kDeltaBlock, disk.size - offset);
    const bool compares = disk.bitmap.empty();
    if (is_zero && length == kDeltaBlock) {
      if (!compares || replica_hash(disk, offset) != BlockHash{}) {
        builder_.add_zeros(next_.disk, offset, length);
      }
      return ok_status();
    }
    helper::repeat_progress();
    block_.resize(length);
    if (Status read = source.read(block_.data(), offset, length); !read) return read;
    if (!compares || replica_hash(disk, offset) != hash_block(block_)) {
      builder_.add_block(next_.disk, offset, block_);
    }
    return ok_status();
  }

  Status write_part() {
    const std::string record = to_bytes(to_bytes(SpooledPart{builder_.take(), next_}));
    for (std::string_view rest = record; !rest.empty();) {
      const ssize_t count = ::write(request_.file, rest.data(), rest.size());
      if (count < 0) {
        return system_error("cannot write to scratch_dir", errno);
      }
      rest.remove_prefix(static_cast<std::size_t>(count));
    }
    written_ += record.size();
    return ok_status();
  }

  [[nodiscard]] bool is_full() const { return written_ > 0 && written_ >= request_.limit; }

  const PackRequest& request_;
  std::vector<NbdSource> sources_;
  DiskPosition next_;
  PartBuilder builder_;
  std::string block_;
  std::uint64_t written_ = 0;
};

}  // namespace

ReplicatorResult pack_blocks(const PackRequest& request) {
  return {Packer(request).run()};
}

}  // namespace clusterd::site
