#include "clusterd/site/replicator/packer.h"

#include <algorithm>
#include <chrono>
#include <functional>
#include <set>

#include "clusterd/os/file.h"
#include "clusterd/os/helper/caller.h"
#include "resource-agents/block/nbd/nbd_source.h"

namespace clusterd::site {
namespace {

using block::ByteRange;
using block::NbdSource;

constexpr Duration kSourceTimeout{60'000};
// Finding the zeros of a smaller range costs more than reading it.
constexpr std::uint64_t kBytesWorthAZeroScan = 1U << 20;
constexpr std::uint64_t kReadAhead = 1U << 20;  // one request on each of eight connections
// A block of a slice that the guest has changed in part is sent whole, because its hash cannot show
// whether the rest is right. The slice ends after this many, so that they do not delay the point.
constexpr std::uint64_t kMaxPartlyMarkedBlocks = 32;

// Rounds outwards to the unit of extents, but not beyond `end`.
ByteRange aligned(const ByteRange& range, std::uint64_t end) {
  return {range.begin - range.begin % kExtentUnit,
          std::min(end, (range.end + kExtentUnit - 1) / kExtentUnit * kExtentUnit)};
}

ByteRange range_of_block(const PackedDisk& disk, std::uint64_t block) {
  return {block * kDeltaBlock, std::min(disk.size, (block + 1) * kDeltaBlock)};
}

class Packer {
 public:
  explicit Packer(const PackRequest& request) : request_(request), next_(request.begin) {}

  Status run() {
    // QEMU drops a connection whose handshake is late, so all of them come first.
    for (const PackedDisk& disk : request_.disks) {
      if (Status connected = connect(disk); !connected) return connected;
    }
    if (Status checked = request_.slice ? check(*request_.slice) : ok_status(); !checked) {
      return checked;
    }
    while (next_ != request_.end && next_.disk < sources_.size()) {
      const PackedDisk& disk = request_.disks[next_.disk];
      const std::uint64_t end = next_.disk == request_.end.disk ? request_.end.offset : disk.size;
      Status packed = disk.bitmap.empty() ? pack_differences(end) : pack_changes(end);
      if (!packed || is_full()) return packed;
      next_ = end == disk.size ? DiskPosition{next_.disk + 1, 0} : DiskPosition{next_.disk, end};
    }
    return write_part();
  }

 private:
  // Receives the number of a block, which is in `block_`, and whether it differs from the replica.
  // Returns whether the comparison goes on.
  using BlockHandler = std::function<Result<bool>(std::uint64_t, bool)>;

  Status connect(const PackedDisk& disk) {
    block::SourceDisk described{disk.id, disk.export_name, disk.sockets, {}};
    if (!disk.bitmap.empty()) described.bitmaps[""] = disk.bitmap;
    auto source = NbdSource::connect(described, kSourceTimeout, helper::cancelled);
    if (!source) return source.error();
    if (source.value().size() != disk.size) return Error{disk.id + " has changed its size"};
    sources_.push_back(std::move(source).value());
    return ok_status();
  }

  // Compares the blocks from `block` to before `end` that may have data at either site. Returns the
  // number of the first block that was not compared.
  Result<std::uint64_t> compare(std::uint32_t number, const HashPage& replica, std::uint64_t block,
                                std::uint64_t end, const BlockHandler& handle) {
    const PackedDisk& disk = request_.disks[number];
    for (ByteRange data; block < end; ++block) {
      helper::repeat_progress();
      if (data.end <= block * kDeltaBlock) {
        const auto found =
            sources_[number].next_data(block * kDeltaBlock, range_of_block(disk, end - 1).end);
        if (!found) return found.error();
        data = found.value();
      }
      const auto known = replica.hashes.lower_bound(block);
      const std::uint64_t filled = data.empty() ? end : std::max(block, data.begin / kDeltaBlock);
      block = known == replica.hashes.end() ? filled : std::min(filled, known->first);
      if (block == end) break;
      const ByteRange range = range_of_block(disk, block);
      block_ = std::string_view(zeros_).substr(0, range.end - range.begin);
      const Status done = block == filled ? read(number, range, data.end) : ok_status();
      if (!done) return done.error();
      const bool is_known = known != replica.hashes.end() && known->first == block;
      const auto goes_on = handle(block, is_known ? hash_block(block_, replica.key) != known->second
                                                  : !is_all_zeros(block_));
      if (!goes_on) return goes_on.error();
      if (!goes_on.value()) return block + 1;
    }
    return end;
  }

  Status check(const CheckedSlice& slice) {
    const PackedDisk& disk = request_.disks.at(slice.disk);
    const auto deadline = std::chrono::steady_clock::now() + slice.time;
    const auto note = [&](std::uint64_t block, bool differs) -> Result<bool> {
      const ByteRange range = range_of_block(disk, block);
      Result<ByteRange> marked = ByteRange{};
      if (differs && !disk.bitmap.empty()) {
        marked = range.end == disk.size
                     ? range  // see pack_changes()
                     : sources_[slice.disk].next_dirty(disk.bitmap, range.begin, range.end);
      }
      if (!marked) return marked.error();
      if (differs && marked.value().end - marked.value().begin < range.end - range.begin) {
        repairs_.insert(block);
        if (marked.value().empty()) ++differing_;
      }
      return repairs_.size() - differing_ < kMaxPartlyMarkedBlocks &&
             std::chrono::steady_clock::now() < deadline;
    };
    const auto end =
        compare(slice.disk, slice.replica, slice.replica.first, slice.replica.end, note);
    if (!end) return end.error();
    checked_end_ = end.value();
    return ok_status();
  }

  // The next five work on the disk `next_.disk`, and stop when the file is full.
  Status pack_differences(std::uint64_t end) {
    const auto add_if_different = [&](std::uint64_t block, bool differs) -> Result<bool> {
      const Status added = differs ? add_block(block * kDeltaBlock) : ok_status();
      return added ? Result<bool>(!is_full()) : added.error();
    };
    const auto compared = compare(next_.disk, request_.disks[next_.disk].replica,
                                  next_.offset / kDeltaBlock, block_count(end), add_if_different);
    return compared ? ok_status() : compared.error();
  }

  Status pack_changes(std::uint64_t end) {
    const PackedDisk& disk = request_.disks[next_.disk];
    const bool is_checked = request_.slice && request_.slice->disk == next_.disk;
    std::set<std::uint64_t> unmarked = is_checked ? repairs_ : std::set<std::uint64_t>();
    // Neither a bitmap nor its anchor shows that a disk has shrunk within its last block and
    // regrown.
    unmarked.insert(block_count(disk.size) - 1);
    for (std::uint64_t offset = next_.offset; offset < end && !is_full();) {
      const ByteRange block = range_of_block(disk, *unmarked.lower_bound(offset / kDeltaBlock));
      const auto marked =
          sources_[next_.disk].next_dirty(disk.bitmap, offset, std::min(end, block.begin));
      if (!marked) return marked.error();
      if (marked.value().begin == end) break;
      const ByteRange range = marked.value().empty() ? block : aligned(marked.value(), end);
      if (Status packed = pack_range(range); !packed) return packed;
      offset = range.end;
    }
    return ok_status();
  }

  Status pack_range(const ByteRange& range) {
    for (std::uint64_t offset = range.begin; offset < range.end && !is_full();) {
      const auto found = range.end - offset < kBytesWorthAZeroScan
                             ? ByteRange{offset, range.end}
                             : sources_[next_.disk].next_data(offset, range.end);
      if (!found) return found.error();
      const ByteRange data =
          found.value().empty() ? found.value() : aligned(found.value(), range.end);
      if (data.begin > offset) {
        if (Status made = make_room(offset); !made || is_full()) return made;
        builder_.add_zeros(next_.disk, offset, data.begin - offset);
      }
      for (offset = data.begin; offset < data.end && !is_full(); offset += block_.size()) {
        const ByteRange piece{offset, std::min(data.end, block_count(offset + 1) * kDeltaBlock)};
        if (Status done = read(next_.disk, piece, data.end); !done) return done;
        if (Status added = add_block(offset); !added) return added;
      }
    }
    return ok_status();
  }

  Status add_block(std::uint64_t offset) {
    Status made = make_room(offset);
    if (made && !is_full()) builder_.add_block(next_.disk, offset, block_);
    return made;
  }

  // A later round begins with a whole block, and so may repeat the end of this part.
  Status make_room(std::uint64_t offset) {
    next_.offset = offset - offset % kDeltaBlock;
    return builder_.full() ? write_part() : ok_status();
  }

  // Sets `block_` to `range`. The bytes from there to `wanted_end` will probably be read next.
  Status read(std::uint32_t number, const ByteRange& range, std::uint64_t wanted_end) {
    if (number != buffered_.disk || range.begin < buffered_.offset ||
        range.end > buffered_.offset + buffer_.size()) {
      helper::repeat_progress();
      buffered_ = {number, range.begin};
      buffer_.resize(std::clamp(wanted_end, range.end, range.begin + kReadAhead) - range.begin);
      Status done = sources_[number].read(buffer_.data(), range.begin, buffer_.size());
      if (!done) return done;
    }
    block_ =
        std::string_view(buffer_).substr(range.begin - buffered_.offset, range.end - range.begin);
    return ok_status();
  }

  [[nodiscard]] std::uint64_t checked_blocks() const {
    if (!request_.slice) return 0;
    const std::uint32_t disk = request_.slice->disk;
    const auto unsent = next_.disk < disk    ? repairs_.begin()
                        : next_.disk == disk ? repairs_.lower_bound(next_.offset / kDeltaBlock)
                                             : repairs_.end();
    return (unsent == repairs_.end() ? checked_end_ : *unsent) - request_.slice->replica.first;
  }

  Status write_part() {
    const SpooledPart spooled{builder_.take(), next_, checked_blocks(), differing_};
    const auto size = write_part_record(request_.file, written_, to_bytes(spooled),
                                        spooled.part.packed, request_.key);
    if (!size) return system_error("cannot write to scratch_dir", errno);
    written_ += *size;
    return ok_status();
  }

  [[nodiscard]] bool is_full() const { return written_ > 0 && written_ >= request_.limit; }

  const PackRequest& request_;
  std::vector<NbdSource> sources_;
  DiskPosition next_;
  PartBuilder builder_;
  const std::string zeros_ = std::string(kDeltaBlock, '\0');
  std::string buffer_;
  DiskPosition buffered_;   // where `buffer_` begins
  std::string_view block_;  // in `buffer_` or `zeros_`
  std::uint64_t written_ = 0;
  std::set<std::uint64_t> repairs_;  // the blocks of the slice that are sent whole
  std::uint64_t differing_ = 0;      // those of them that are not marked at all
  std::uint64_t checked_end_ = 0;
};

}  // namespace

ReplicatorResult pack_blocks(const PackRequest& request) {
  return {Packer(request).run()};
}

}  // namespace clusterd::site
