#include "fencing/storage/slot_device.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>

#include "clusterd/os/storage_user.h"
#include "fencing/storage/automatic_file.h"
#include "fencing/storage/ceph_object.h"

namespace clusterd::storage {

SlotDevice::SlotDevice(std::string path, const std::string& socket) : path_(std::move(path)) {
  if (!is_ceph_object(path_)) return;
  ceph_ = std::make_shared<CephObject>(ceph_login_path(socket, path_));
  buffer_.reset(static_cast<char*>(std::aligned_alloc(kSlotSize, kSlotsSize)));
}

void SlotDevice::Free::operator()(char* memory) const {
  std::free(memory);
}

PollError SlotDevice::fail(PollFailure how, std::string problem) {
  fd_.reset();
  return {how, path_ + ": " + std::move(problem)};
}

// Never creates a declared file: if the shared file system is not mounted, it would be a local one.
std::optional<PollError> SlotDevice::open() {
  if (fd_ || ceph_) return std::nullopt;
  if (!is_automatic_file(path_)) {
    if (leaves_shared_storage(path_)) {
      return fail(PollFailure::unusable, "a symbolic link leads off the shared storage");
    }
    const ActingAs acting(stand_in_for_root(path_));
    fd_.reset(::open(path_.c_str(), O_RDWR | O_DIRECT | O_CLOEXEC));
  } else if (auto failed = open_automatic_file(path_, buffer_ != nullptr, fd_)) {
    return fail(failed->how, std::move(failed->problem));
  }
  if (!fd_ && errno == EINVAL) {
    return fail(PollFailure::unusable,
                "the file system does not support direct I/O, which heartbeats require");
  }
  if (!fd_) return fail(PollFailure::io_error, std::strerror(errno));
  if (!buffer_) buffer_.reset(static_cast<char*>(std::aligned_alloc(kSlotSize, kSlotsSize)));
  return std::nullopt;
}

std::string_view SlotDevice::block(std::uint32_t number) const {
  return {buffer_.get() + number * kSlotSize, kSlotSize};
}

std::optional<PollError> SlotDevice::read(std::size_t size) {
  if (ceph_) return ceph_->read({buffer_.get(), size});
  for (std::size_t have = 0; have < size;) {
    const ssize_t got =
        pread(fd_.get(), buffer_.get() + have, size - have, static_cast<off_t>(have));
    if (got < 0 && errno == EINTR) continue;
    if (got < 0) return fail(PollFailure::io_error, std::strerror(errno));
    if (got == 0) return fail(PollFailure::io_error, "the device or file is smaller than 1 MiB");
    have += static_cast<std::size_t>(got);
  }
  return std::nullopt;
}

std::optional<PollError> SlotDevice::write(std::uint32_t number, const Slot& slot) {
  const std::string bytes = encode_slot(slot);
  char* const place = buffer_.get() + number * kSlotSize;
  std::memcpy(place, bytes.data(), bytes.size());
  if (ceph_) return ceph_->write(number * kSlotSize, bytes);
  const ssize_t put = pwrite(fd_.get(), place, kSlotSize, static_cast<off_t>(number * kSlotSize));
  if (put == static_cast<ssize_t>(kSlotSize)) return std::nullopt;
  // A full file system still serves the guests whose disks need no more space.
  if (put < 0 && (errno == ENOSPC || errno == EDQUOT)) {
    return fail(PollFailure::unusable, std::strerror(errno));
  }
  return fail(PollFailure::io_error, put < 0 ? std::strerror(errno) : "short write");
}

// Writes the cluster id to block 0, on first use and after the block has been erased.
std::optional<PollError> SlotDevice::claim(const ClusterId& cluster) {
  if (auto failed = read(kSlotsSize)) return failed;
  for (std::uint32_t number = 0; number <= kHighestSlot; ++number) {
    const auto slot = decode_slot(block(number));
    if (is_blank(block(number)) || (slot && slot->cluster == cluster)) continue;
    return fail(PollFailure::unusable,
                "it contains other data and was not modified; the first 1 MiB must be zeros");
  }
  return write(0, Slot{cluster, {}, 0, 0});
}

std::variant<FlatMap<NodeId, HeartbeatSlot>, PollError> SlotDevice::poll(const Slot& ours,
                                                                         std::uint32_t highest,
                                                                         const SlotKeys& keys) {
  const std::uint32_t self = ours.host.node.value;
  if (std::max(highest, self) > kHighestSlot) {
    return fail(PollFailure::unusable,
                fmt::format("heartbeats support only node ids up to {}", kHighestSlot));
  }
  if (auto failed = open()) return *failed;
  if (auto failed = read((highest + 1) * kSlotSize)) return *failed;
  const auto owner = decode_slot(block(0));
  if (!owner) {
    if (auto failed = claim(ours.cluster)) return *failed;
  } else if (owner->cluster != ours.cluster) {
    return fail(PollFailure::unusable,
                fmt::format("it belongs to another cluster ({}); if that cluster no longer exists, "
                            "overwrite the first 1 MiB with zeros",
                            owner->cluster.str()));
  }
  FlatMap<NodeId, HeartbeatSlot> heartbeats;
  for (std::uint32_t number = 1; number <= highest; ++number) {
    const auto slot = decode_slot(block(number));
    const bool fits = slot && slot->cluster == ours.cluster && slot->host.node.value == number;
    if (fits) heartbeats[slot->host.node] = verify_slot(*slot, keys);
  }
  if (auto failed = write(self, signed_slot(ours, keys))) return *failed;
  // An open file would keep the administrator from unmounting the file system.
  if (is_automatic_file(path_)) fd_.reset();
  return heartbeats;
}

}  // namespace clusterd::storage
