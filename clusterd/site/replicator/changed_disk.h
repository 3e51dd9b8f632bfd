// ChangedDisk: a replica disk as it would be after some changes, which are kept in memory.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "clusterd/site/replicator/served_disk.h"

namespace clusterd::site {

// Offsets and sizes are in bytes. The functions that return a Status fail as ServedDisk does.
class ChangedDisk {
 public:
  // The content beyond `stored_size` counts as zeros. `disk` must outlive the object.
  ChangedDisk(ServedDisk& disk, std::uint64_t stored_size)
      : disk_(disk), stored_size_(stored_size) {}

  // Replaces a range by `data`, which has its length, or by zeros if `data` is empty.
  void change(std::uint64_t begin, std::uint64_t end, std::string_view data);
  // Forgets the changes in a range.
  void erase(std::uint64_t begin, std::uint64_t end);
  [[nodiscard]] std::uint64_t changed_bytes() const { return changed_bytes_; }  // without zeros
  [[nodiscard]] std::size_t changes() const { return changes_.size(); }
  // Returns where the last change begins. Precondition: there is one.
  [[nodiscard]] std::uint64_t last_change() const { return changes_.rbegin()->first; }

  // Fails if the disk is smaller than `stored_size`.
  [[nodiscard]] Status check_size() const;
  // Passes on ranges that cover all data between these offsets. They may overlap, in any order.
  [[nodiscard]] Status for_each_data(std::uint64_t begin, std::uint64_t end,
                                     const ServedDisk::RangeHandler& handle);
  [[nodiscard]] Result<std::string> read(std::uint64_t begin, std::uint64_t end);

 private:
  struct Change {
    std::uint64_t end = 0;
    std::string data;  // empty for zeros
  };
  using Changes = std::map<std::uint64_t, Change>;  // by offset, without overlap

  Changes::iterator split_at(std::uint64_t offset);

  ServedDisk& disk_;
  const std::uint64_t stored_size_;
  Changes changes_;
  std::uint64_t changed_bytes_ = 0;
};

}  // namespace clusterd::site
