// NbdSource: one disk of a capture, read through the NBD sockets that the mover has inherited.
//
// QEMU stalls the guest while a reply does not fit into its socket, and crashes if a client of a
// disk with an I/O thread disconnects. This class therefore keeps requests small, has one in flight
// on each socket, and never announces a disconnection (D4).
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/base/time.h"
#include "resource-agents/backup/protocol/protocol.h"

struct nbd_handle;

namespace clusterd::mover {

class NbdSource {
 public:
  // One request covers this much of a disk's only bitmap. Its reply has at most 64 KiB.
  static constexpr std::uint64_t kBitmapWindow = 512U << 20;

  // Performs the handshakes. Every call fails when the server has been silent for `timeout`, when
  // the job is cancelled, or when `stop` is set. The object must not be used after a failure.
  [[nodiscard]] static Outcome<NbdSource> connect(const SourceDisk& disk, Duration timeout,
                                                  const std::atomic<bool>& stop);

  [[nodiscard]] std::uint64_t size() const { return size_; }
  [[nodiscard]] bool has_bitmap(const std::string& name) const;

  // Returns for each segment from the byte `begin` to `end` whether the bitmap has a change in it.
  // The last segment of the disk always counts as changed.
  [[nodiscard]] Outcome<std::vector<bool>> dirty_segments(const std::string& bitmap,
                                                          std::uint64_t segment_size,
                                                          std::uint64_t begin = 0,
                                                          std::uint64_t end = UINT64_MAX);
  // Returns for each segment from the byte `begin` whether it is among `wanted` and certainly
  // contains only zeros.
  [[nodiscard]] Outcome<std::vector<bool>> zero_segments(std::vector<bool> wanted,
                                                         std::uint64_t segment_size,
                                                         std::uint64_t begin = 0);
  [[nodiscard]] std::optional<Failure> read(char* buffer, std::uint64_t offset, std::size_t size);

 private:
  struct Close {
    void operator()(nbd_handle* handle) const;
  };
  using Connection = std::unique_ptr<nbd_handle, Close>;
  // Receives the first and the last segment that an extent touches, and its flags.
  using ExtentHandler = std::function<void(std::uint64_t, std::uint64_t, std::uint32_t)>;

  NbdSource() = default;
  [[nodiscard]] std::optional<Failure> scan(nbd_handle* handle, const std::string& context,
                                            const std::vector<bool>& wanted,
                                            std::uint64_t segment_size, std::uint64_t begin,
                                            const ExtentHandler& on_extent);
  // Polls until `state` returns 1 for success or -1 for an error.
  [[nodiscard]] std::optional<Failure> await(nbd_handle* handle, const std::function<int()>& state);
  [[nodiscard]] std::optional<Failure> await_command(nbd_handle* handle, std::int64_t cookie);
  [[nodiscard]] Failure failure(const char* cause) const;

  std::string target_;
  Duration timeout_{0};
  const std::atomic<bool>* stop_ = nullptr;
  std::vector<Connection> connections_;  // the first has the bitmaps, and the last the allocation
  std::uint64_t size_ = 0;
  bool one_bitmap_ = false;  // the first connection has no other context
};

}  // namespace clusterd::mover
