// Measures the free space of file systems, and decides when it needs an operator. The functions
// that take a path block for as long as its mount hangs.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "clusterd/base/result.h"

namespace clusterd {

struct FreeSpace {
  std::uint64_t size = 0;    // bytes that are used or free, on which df bases its percentage
  std::uint64_t free = 0;    // bytes that a user other than root may still use
  std::uint64_t inodes = 0;  // 0 if the file system has no limit
  std::uint64_t free_inodes = 0;

  // Returns whether fewer than these bytes or inodes are free.
  [[nodiscard]] bool lacks(std::uint64_t bytes, std::uint64_t files) const {
    return free < bytes || (inodes != 0 && free_inodes < files);
  }
};

// Returns the space of the file system that contains `path`. Fails, with errno set, if the path is
// missing or the file system reports an error.
[[nodiscard]] Result<FreeSpace> measure_space(const std::string& path);

// Returns what the file system lacks, or nullopt if it has enough space. The text does not change
// while the space shrinks. `min_free` is in bytes. If it is not set or exceeds half of the size,
// the limit is 10 % of the size, but at most 10 GiB plus 1 %: 2 GB of 20 GB, and 211 GB of 20 TB.
// Of the inodes, 10 % or 50,000 must be free.
[[nodiscard]] std::optional<std::string> describe_shortage(const FreeSpace& space,
                                                           std::optional<std::uint64_t> min_free);

// Returns what `dmsetup status` prints for the active LVM thin pools. Runs no program if there are
// none. Fails if dmsetup does, or if it takes more than 10 s.
[[nodiscard]] Result<std::string> read_thin_pools();

// Takes that text, and returns what each almost full pool lacks, by the name of its device. The
// data has the limit of describe_shortage(), and 10 % of the metadata must be free.
[[nodiscard]] std::map<std::string, std::string> find_thin_pool_shortages(
    const std::string& status, std::optional<std::uint64_t> min_free);

// Returns the topmost directory above `path` that belongs to the same file system. Returns `path`
// itself if that cannot be examined.
[[nodiscard]] std::string mount_point_of(const std::string& path);

}  // namespace clusterd
