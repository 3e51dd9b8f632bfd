#include "fencing/storage/slot_device.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>

namespace clusterd {

void SlotDevice::Free::operator()(char* memory) const {
  std::free(memory);
}

SlotDevice::~SlotDevice() {
  if (fd_ >= 0) ::close(fd_);
}

LookFailed SlotDevice::fail(LookFailure how, std::string problem) {
  if (fd_ >= 0) ::close(fd_);
  fd_ = -1;
  return {how, path_ + ": " + std::move(problem)};
}

// A file is never created: where a file system is not mounted it would be nobody else's.
std::string SlotDevice::open() {
  if (fd_ >= 0) return {};
  fd_ = ::open(path_.c_str(), O_RDWR | O_DIRECT | O_CLOEXEC);
  if (fd_ < 0) return std::strerror(errno);
  if (!buffer_) {
    buffer_.reset(static_cast<char*>(std::aligned_alloc(kSlotSize, kSlotsSize)));
  }
  return {};
}

std::string_view SlotDevice::block(std::uint32_t number) const {
  return {buffer_.get() + number * kSlotSize, kSlotSize};
}

std::string SlotDevice::read(std::size_t size) {
  for (std::size_t have = 0; have < size;) {
    const ssize_t got = pread(fd_, buffer_.get() + have, size - have, static_cast<off_t>(have));
    if (got < 0 && errno == EINTR) continue;
    if (got < 0) return std::strerror(errno);
    if (got == 0) return "it is smaller than 1 MiB";
    have += static_cast<std::size_t>(got);
  }
  return {};
}

std::string SlotDevice::write(std::uint32_t number, const Slot& slot) {
  const std::string bytes = encode_slot(slot);
  char* const place = buffer_.get() + number * kSlotSize;
  std::memcpy(place, bytes.data(), bytes.size());
  const ssize_t put =
      pwrite(fd_, place, kSlotSize, static_cast<off_t>(number) * static_cast<off_t>(kSlotSize));
  if (put == static_cast<ssize_t>(kSlotSize)) return {};
  return put < 0 ? std::strerror(errno) : "a block was written in part";
}

// The first host of a cluster marks the storage, and whoever finds its mark wiped marks it again.
std::variant<bool, LookFailed> SlotDevice::claim(const ClusterId& cluster) {
  if (std::string no = read(kSlotsSize); !no.empty()) {
    return fail(LookFailure::silent, std::move(no));
  }
  for (std::uint32_t number = 0; number <= kHighestSlot; ++number) {
    const auto slot = decode_slot(block(number));
    if (is_blank(block(number)) || (slot && slot->cluster == cluster)) continue;
    return fail(LookFailure::unfit,
                "something else lies there, and is left alone: its first MiB must be zeros");
  }
  if (std::string no = write(0, Slot{cluster, {}, 0, 0}); !no.empty()) {
    return fail(LookFailure::silent, std::move(no));
  }
  return true;
}

std::variant<FlatMap<NodeId, Heart>, LookFailed> SlotDevice::look(const Slot& ours,
                                                                  std::uint32_t highest) {
  const std::uint32_t self = ours.host.node.value;
  highest = std::max(highest, self);
  if (highest > kHighestSlot) {
    return fail(LookFailure::unfit,
                "only nodes with an id up to " + std::to_string(kHighestSlot) + " have room there");
  }
  if (std::string no = open(); !no.empty()) {
    const bool direct = errno == EINVAL;
    return fail(direct ? LookFailure::unfit : LookFailure::silent,
                direct ? "its file system knows no direct I/O: a cache would hide the others"
                       : std::move(no));
  }
  if (std::string no = read((highest + 1) * kSlotSize); !no.empty()) {
    return fail(LookFailure::silent, std::move(no));
  }
  const auto owner = decode_slot(block(0));
  if (!owner) {
    const auto claimed = claim(ours.cluster);
    if (const auto* failed = std::get_if<LookFailed>(&claimed)) return *failed;
  } else if (owner->cluster != ours.cluster) {
    return fail(LookFailure::unfit, "it belongs to another cluster, " + owner->cluster.str() +
                                        ": if that is gone, fill its first MiB with zeros");
  }
  FlatMap<NodeId, Heart> hearts;
  for (std::uint32_t number = 1; number <= highest; ++number) {
    const auto slot = decode_slot(block(number));
    const bool fits = slot && slot->cluster == ours.cluster && slot->host.node.value == number;
    if (fits) hearts[slot->host.node] = Heart{slot->host.boot, slot->beat};
  }
  if (std::string no = write(self, ours); !no.empty()) {
    return fail(LookFailure::silent, std::move(no));
  }
  return hearts;
}

}  // namespace clusterd
