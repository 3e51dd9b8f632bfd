// CopyDevice reads and writes the part of a heartbeat storage that has copies of firmware files
// (R32): a declared device or file, a second file beside an automatic one, or objects in a Ceph
// pool. Only one thread may use it, and any call may block indefinitely if the storage hangs.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/os/descriptor.h"
#include "fencing/storage/ceph_object.h"

namespace clusterd::firmware_copies {

class CopyDevice {
 public:
  enum class Access : std::uint8_t { read, write };

  // `path` is that of the heartbeats of `cluster`. `socket` is that of clusterd-heartbeat.
  CopyDevice(std::string path, const std::string& socket, ClusterId cluster, Access access);

  // Offsets and sizes are multiples of storage::kSlotSize. What was never written, or lies beyond
  // the end, consists of zeros. Fails on an I/O error, or unless a declared device or file has the
  // heartbeats of the cluster.
  [[nodiscard]] Result<std::string> read(std::size_t offset, std::size_t size);
  // The bytes are durable on return. Fails as read() does, and if a device is too small.
  [[nodiscard]] Status write(std::size_t offset, std::string_view bytes);
  // Closes the file until the next call, so that its file system can be unmounted.
  void close() { file_.reset(); }

 private:
  [[nodiscard]] Status open();
  [[nodiscard]] Status open_declared();
  [[nodiscard]] Result<std::string> read_piece(std::size_t offset, std::size_t size);
  [[nodiscard]] Status write_piece(std::size_t offset, std::string_view bytes);

  std::string path_;
  ClusterId cluster_;
  Access access_;
  Descriptor file_;
  std::unique_ptr<storage::CephObject> ceph_;  // replaces `file_`
};

}  // namespace clusterd::firmware_copies
