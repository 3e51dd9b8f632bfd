#include "clusterd/site/replicator/undo_recorder.h"

#include <unistd.h>

#include <algorithm>

#include "clusterd/base/serialize.h"
#include "clusterd/os/file.h"

namespace clusterd::site {
namespace {

constexpr std::uint64_t kUndoRead = 2U << 20;

Error undo_failure() {
  return system_error("cannot write an undo delta", errno);
}

}  // namespace

void UndoWriter::begin(int file) {
  file_ = file;
  length_ = 0;
}

Status UndoWriter::add(std::uint32_t disk, std::uint64_t offset, std::string_view data) {
  for (std::size_t at = 0; at < data.size(); at += kDeltaBlock) {
    if (builder_.full() || std::pair(disk, offset + at) < position_) {
      if (Status written = write_part(); !written) return written;
    }
    const std::string_view block = data.substr(at, kDeltaBlock);
    builder_.add_block(disk, offset + at, block);
    position_ = {disk, offset + at + block.size()};
  }
  return ok_status();
}

Status UndoWriter::write_part() {
  position_ = {};
  const DeltaPart part = builder_.take();
  if (part.extents.empty()) return ok_status();
  const std::string encoded = to_bytes(part);
  const std::size_t overhead = sizeof(std::uint32_t) + (key_ ? kCipherOverhead : 0);
  exceeds_limit_ = overhead + encoded.size() + part.packed.size() > room_;
  if (exceeds_limit_) return Error{"the undo deltas exceed their limit"};
  const auto size = write_part_record(file_, length_, encoded, part.packed, key_);
  if (!size) return undo_failure();
  length_ += *size;
  room_ -= *size;
  return ok_status();
}

Status UndoWriter::end() {
  if (Status written = write_part(); !written) return written;
  helper::repeat_progress();
  return length_ == 0 || ::fdatasync(file_) == 0 ? ok_status() : undo_failure();
}

Status UndoRecorder::begin(std::uint32_t number, std::uint64_t size, bool is_last) {
  for (const Change& change : std::exchange(pending_, {})) {
    disk_.change(change.begin, change.end, change.data);
  }
  number_ = number;
  size_ = size;
  is_last_ = is_last;
  return disk_.check_size();
}

Status UndoRecorder::write(std::uint64_t offset, std::string_view data) {
  // Small changes are cheap to split.
  for (std::size_t at = 0; !is_last_ && at < data.size(); at += kDeltaBlock) {
    const std::string_view piece = data.substr(at, kDeltaBlock);
    pending_.push_back({offset + at, offset + at + piece.size(), std::string(piece)});
  }
  return record(offset, offset + data.size());
}

// Zeros that stay zeros need no undo, so a huge range costs only its data.
Status UndoRecorder::zero(std::uint64_t offset, std::uint64_t length) {
  if (!is_last_) pending_.push_back({offset, offset + length, ""});
  return disk_.for_each_data(offset, std::min(offset + length, size_),
                             [this](auto begin, auto end) { return record(begin, end); });
}

// The undo delta grows the disk again, which gives zeros.
Status UndoRecorder::resize(std::uint64_t from, std::uint64_t to) {
  return to < from ? zero(to, from - to) : ok_status();
}

Status UndoRecorder::record(std::uint64_t begin, std::uint64_t end) {
  end = std::min(size_, (end + kExtentUnit - 1) / kExtentUnit * kExtentUnit);
  for (begin -= begin % kExtentUnit; begin < end; begin += kUndoRead) {
    const auto data = disk_.read(begin, std::min(end, begin + kUndoRead));
    if (!data) return data.error();
    if (Status added = writer_.add(number_, begin, data.value()); !added) return added;
  }
  return ok_status();
}

}  // namespace clusterd::site
