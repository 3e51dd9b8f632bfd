// UndoRecorder: takes the changes of consecutive deltas in place of a disk, and records the content
// that each of them would overwrite. It only reads the disk.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/site/delta/delta.h"
#include "clusterd/site/replicator/changed_disk.h"

namespace clusterd::site {

// Writes the parts of undo deltas, one file after the other. Its functions fail on an I/O error, or
// if the files together would exceed `limit` bytes. With a key, they are encrypted.
class UndoWriter {
 public:
  UndoWriter(std::uint64_t limit, std::optional<DataKey> key)
      : room_(limit), key_(std::move(key)) {}

  void begin(int file);
  // Appends blocks, which are aligned like a DeltaExtent. They may overlap earlier ones.
  [[nodiscard]] Status add(std::uint32_t disk, std::uint64_t offset, std::string_view data);
  // Writes the last part, and syncs the file.
  [[nodiscard]] Status end();
  [[nodiscard]] bool exceeds_limit() const { return exceeds_limit_; }

 private:
  [[nodiscard]] Status write_part();

  std::uint64_t room_;
  const std::optional<DataKey> key_;
  bool exceeds_limit_ = false;
  int file_ = -1;
  std::uint64_t length_ = 0;
  PartBuilder builder_;
  std::pair<std::uint32_t, std::uint64_t> position_;  // the end of the builder's last extent
};

class UndoRecorder final : public BlockSink {
 public:
  // `size` is that of the disk before the deltas. `disk` and `writer` must outlive the object.
  UndoRecorder(ServedDisk& disk, std::uint64_t size, UndoWriter& writer)
      : disk_(disk, size), writer_(writer) {}

  // Begins a delta. The disk has `size` bytes and the position `number` at the point before it. The
  // changes of the last delta are not kept, so it may have any size.
  [[nodiscard]] Status begin(std::uint32_t number, std::uint64_t size, bool is_last);

  Status write(std::uint64_t offset, std::string_view data) override;
  Status zero(std::uint64_t offset, std::uint64_t length) override;
  Status resize(std::uint64_t from, std::uint64_t to) override;
  Status finish() override { return ok_status(); }

 private:
  struct Change {
    std::uint64_t begin = 0;
    std::uint64_t end = 0;
    std::string data;  // empty for zeros
  };

  [[nodiscard]] Status record(std::uint64_t begin, std::uint64_t end);

  ChangedDisk disk_;  // before the current delta, whose parts may overwrite each other
  UndoWriter& writer_;
  std::vector<Change> pending_;  // of the current delta
  std::uint32_t number_ = 0;
  std::uint64_t size_ = 0;
  bool is_last_ = false;
};

}  // namespace clusterd::site
