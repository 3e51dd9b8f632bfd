// NbdSource: one disk of a capture, read through the NBD sockets that a helper has inherited.
//
// QEMU stalls the guest while a reply does not fit into its socket, and crashes if a client of a
// disk with an I/O thread disconnects. This class therefore keeps requests small, has one in flight
// on each socket, and never announces a disconnection (D4).
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "resource-agents/block/nbd/source_disk.h"

struct nbd_handle;

namespace clusterd::block {

struct ByteRange {
  std::uint64_t begin = 0;
  std::uint64_t end = 0;

  [[nodiscard]] bool empty() const { return begin >= end; }
};

class NbdSource {
 public:
  // One request covers this much of a disk's only bitmap. Its reply has at most 64 KiB.
  static constexpr std::uint64_t kBitmapWindow = 512U << 20;

  // Performs the handshakes. Every call fails when the server has been silent for `timeout`, or
  // when `cancelled` returns true. The object must not be used after a failure.
  [[nodiscard]] static Result<NbdSource> connect(const SourceDisk& disk, Duration timeout,
                                                 std::function<bool()> cancelled);

  [[nodiscard]] std::uint64_t size() const { return size_; }
  [[nodiscard]] bool has_bitmap(const std::string& name) const;

  // Returns for each segment from the byte `begin` to `end` whether the bitmap has a change in it.
  // The last segment of the disk always counts as changed.
  [[nodiscard]] Result<std::vector<bool>> dirty_segments(const std::string& bitmap,
                                                         std::uint64_t segment_size,
                                                         std::uint64_t begin = 0,
                                                         std::uint64_t end = UINT64_MAX);
  // Returns for each segment from the byte `begin` whether it is among `wanted` and certainly
  // contains only zeros.
  [[nodiscard]] Result<std::vector<bool>> zero_segments(std::vector<bool> wanted,
                                                        std::uint64_t segment_size,
                                                        std::uint64_t begin = 0);
  // These return the first range between two offsets that the bitmap marks, or that may contain
  // data. It is the empty range at `end` if there is none. Unlike dirty_segments(), next_dirty()
  // works with any granularity, and does not add the end of the disk.
  [[nodiscard]] Result<ByteRange> next_dirty(const std::string& bitmap, std::uint64_t begin,
                                             std::uint64_t end);
  [[nodiscard]] Result<ByteRange> next_data(std::uint64_t begin, std::uint64_t end);
  [[nodiscard]] Status read(char* buffer, std::uint64_t offset, std::size_t size);

 private:
  struct Close {
    void operator()(nbd_handle* handle) const;
  };
  using Connection = std::unique_ptr<nbd_handle, Close>;
  // Receives the first and the last segment that an extent touches, and its flags.
  using ExtentHandler = std::function<void(std::uint64_t, std::uint64_t, std::uint32_t)>;

  NbdSource() = default;
  [[nodiscard]] Status scan(nbd_handle* handle, const std::string& context,
                            const std::vector<bool>& wanted, std::uint64_t segment_size,
                            std::uint64_t begin, const ExtentHandler& on_extent);
  [[nodiscard]] Result<ByteRange> next_extent(nbd_handle* handle, const std::string& context,
                                              std::uint64_t begin, std::uint64_t end);
  // Calls `issue`, which sends one command and returns its cookie, once the capture's readers are
  // not paused (capture_group.h).
  [[nodiscard]] Result<std::int64_t> send(nbd_handle* handle,
                                          const std::function<std::int64_t()>& issue);
  // Polls until `state` returns 1 for success or -1 for an error.
  [[nodiscard]] Status await(nbd_handle* handle, const std::function<int()>& state);
  [[nodiscard]] Status await_command(nbd_handle* handle, std::int64_t cookie);
  [[nodiscard]] Error failure(const char* cause) const;

  std::string target_;
  Duration timeout_{0};
  std::function<bool()> cancelled_;
  std::vector<Connection> connections_;  // the first has the bitmaps, and the last the allocation
  std::uint64_t size_ = 0;
  bool one_bitmap_ = false;  // the first connection has no other context
};

}  // namespace clusterd::block
