#include "resource-agents/firmware_copies/copy_device.h"

#include <fcntl.h>
#include <sys/types.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/model/ids.h"
#include "clusterd/os/file.h"
#include "clusterd/os/storage_user.h"
#include "fencing/storage/automatic_file.h"
#include "fencing/storage/ceph_login.h"
#include "fencing/storage/ceph_object.h"
#include "fencing/storage/slots.h"

namespace clusterd::firmware_copies {
namespace {

// No transfer crosses a multiple of this size. It then fits into the socket of clusterd-rbd, and
// concerns only one object.
constexpr std::size_t kPieceSize = 64UL * 1024;

struct alignas(storage::kSlotSize) Piece {  // for direct I/O
  std::array<char, kPieceSize> bytes{};
};

std::size_t piece_size(std::size_t offset, std::size_t left) {
  return std::min(left, kPieceSize - (offset % kPieceSize));
}

}  // namespace

CopyDevice::CopyDevice(std::string path, const std::string& socket, ClusterId cluster,
                       Access access)
    : path_(std::move(path)), cluster_(cluster), access_(access) {
  if (!storage::is_ceph_object(path_)) return;
  ceph_ = std::make_unique<storage::CephObject>(storage::ceph_login_path(socket, path_));
}

// An automatic file that does not exist stays closed for a reader.
Status CopyDevice::open() {
  if (file_ || ceph_) return ok_status();
  if (!storage::is_automatic_file(path_)) return open_declared();
  const auto use = access_ == Access::read ? storage::AutomaticUse::read_copies
                                           : storage::AutomaticUse::write_copies;
  const auto failed = storage::open_automatic_file(path_ + ".firmware", false, file_, use);
  return failed ? Error{failed->problem} : ok_status();
}

Status CopyDevice::open_declared() {
  if (leaves_shared_storage(path_)) return Error{"a symbolic link leads off the shared storage"};
  const ActingAs acting(stand_in_for_root(path_));
  const int mode = access_ == Access::read ? O_RDONLY : O_RDWR;
  file_.reset(::open(path_.c_str(), mode | O_DIRECT | O_CLOEXEC));
  if (!file_) return system_error("cannot open it", errno);
  const auto first = read_piece(0, storage::kSlotSize);
  const auto owner = storage::decode_slot(first ? first.value() : "");
  if (owner && owner->cluster == cluster_) return ok_status();
  close();
  return first ? Error{"it does not have the heartbeats of this cluster"} : first.error();
}

Result<std::string> CopyDevice::read(std::size_t offset, std::size_t size) {
  if (const Status opened = open(); !opened) return opened.error();
  std::string bytes;
  while (bytes.size() < size) {
    const std::size_t at = offset + bytes.size();
    const auto piece = read_piece(at, piece_size(at, size - bytes.size()));
    if (!piece) return piece.error();
    bytes += piece.value();
  }
  return bytes;
}

Result<std::string> CopyDevice::read_piece(std::size_t offset, std::size_t size) {
  const auto piece = std::make_unique<Piece>();
  char* const bytes = piece->bytes.data();
  if (ceph_) {
    if (const auto failed = ceph_->read({bytes, size}, offset)) return Error{failed->problem};
  } else if (file_ && ::pread(file_.get(), bytes, size, static_cast<off_t>(offset)) < 0) {
    return system_error("cannot read", errno);
  }
  return std::string(bytes, size);
}

Status CopyDevice::write(std::size_t offset, std::string_view bytes) {
  Status done = open();
  while (done && !bytes.empty()) {
    const std::size_t size = piece_size(offset, bytes.size());
    done = write_piece(offset, bytes.substr(0, size));
    offset += size;
    bytes.remove_prefix(size);
  }
  if (done && file_ && ::fdatasync(file_.get()) != 0) return system_error("cannot sync", errno);
  return done;
}

Status CopyDevice::write_piece(std::size_t offset, std::string_view bytes) {
  if (ceph_) {
    const auto failed = ceph_->write(offset, bytes);
    return failed ? Error{failed->problem} : ok_status();
  }
  const auto piece = std::make_unique<Piece>();
  std::ranges::copy(bytes, piece->bytes.begin());
  if (write_fully(file_.get(), offset, {piece->bytes.data(), bytes.size()})) return ok_status();
  return system_error("cannot write", errno);
}

}  // namespace clusterd::firmware_copies
