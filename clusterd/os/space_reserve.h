// SpaceReserve: disk space that clusterd holds in advance, so that it can still write what a
// recovery needs after another program has filled the file system
// (docs/design/log.md#reserved-disk-space).
//
// The reserve consists of small files, its slices, in DIRECTORY/reserve. Deleting one frees blocks
// and an inode, and needs no lock, so any thread of the daemon and the libvirt hook can draw on it.
// Every call may block on the file system.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/os/file.h"

namespace clusterd {

class SpaceReserve {
 public:
  static constexpr std::uint64_t kSlice = 256 * 1024;  // bytes

  // Only root may be able to write to `directory`.
  explicit SpaceReserve(std::string directory) : directory_(std::move(directory)) {}
  // Returns the reserve of the directory that contains `path`.
  [[nodiscard]] static SpaceReserve beside(const std::string& path);

  // Grows or shrinks the reserve to `bytes`. It grows only while that leaves 64 MiB or a quarter of
  // the file system free, so it never takes back what a writer has just released. Fails on an I/O
  // error, but not for a lack of space.
  [[nodiscard]] Status resize(std::uint64_t bytes) const;

  // These two release slices only if the file system is full, and return how many. They cannot
  // fail: if the space remains insufficient, the write that follows reports the error.

  // Allocates `bytes` of `file` from `offset` on, without changing its size. No other program can
  // then take that space.
  std::size_t allocate(const File& file, std::uint64_t offset, std::uint64_t bytes) const;
  // Frees enough space and inodes for a few new files with `bytes` in total. Leaves at least `keep`
  // bytes in the reserve.
  std::size_t make_room(std::uint64_t bytes, std::uint64_t keep = 0) const;

  // Takes back up to `slices` that were released, even from the last free space. Returns how many
  // it got. Call it right after deleting a file, before another program takes the space.
  [[nodiscard]] std::size_t restore(std::size_t slices) const;

 private:
  [[nodiscard]] std::string folder() const { return directory_ + "/reserve"; }
  [[nodiscard]] std::size_t release(std::size_t slices, std::uint64_t keep) const;
  [[nodiscard]] std::size_t claim(const File& file, std::uint64_t offset, std::uint64_t bytes,
                                  std::uint64_t keep) const;
  // Returns how many slices it has added before the space ran out.
  [[nodiscard]] Result<std::size_t> add(std::size_t slices) const;

  std::string directory_;
};

}  // namespace clusterd
