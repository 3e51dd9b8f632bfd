// The volumes that are block devices: LUNs and mirrors. A device cannot be renamed, so its first
// block has a mark while the rest is written, and is written last.
#include <fcntl.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstring>
#include <sstream>

#include "clusterd/os/block_devices.h"
#include "clusterd/os/file.h"
#include "resource-agents/block/image/destination.h"
#include "resource-agents/drbd/programs.h"
#include "resource-agents/volumes/source_image.h"
#include "resource-agents/volumes/stores.h"

namespace clusterd::volumes {
namespace {

constexpr std::size_t kFirstBlock = 4096;  // the largest sector size
// Partition tables, file systems, LVM and ZFS all write something into this part of a device.
constexpr std::size_t kExaminedBytes = 1U << 20;
constexpr std::string_view kPartialMark = "clusterd has not finished writing this volume\n";

// Returns the first block of a device to which `size` bytes are being written.
std::string partial_mark(std::uint64_t size) {
  std::string mark = std::string(kPartialMark) + std::to_string(size);
  mark.resize(kFirstBlock);
  return mark;
}

// Direct I/O needs aligned memory.
struct alignas(kFirstBlock) DeviceStart {
  std::array<char, kExaminedBytes> bytes{};

  // Returns whether the bytes from `begin` to `end` are all zero.
  [[nodiscard]] bool is_zero(std::size_t begin, std::size_t end) const {
    return std::all_of(bytes.data() + begin, bytes.data() + end, [](char c) { return c == 0; });
  }
};

Result<std::uint64_t> device_size(const Descriptor& device, const std::string& path) {
  std::uint64_t size = 0;
  if (device && ::ioctl(device.get(), BLKGETSIZE64, &size) == 0) return size;
  return system_error("cannot use " + path + " as a block device", errno);
}

class DeviceVolume final : public VolumeStore {
 public:
  DeviceVolume(const block::JobContext& context, block::DiskImage image, ClaimedDevice claimed,
               std::uint64_t size)
      : context_(context), image_(std::move(image)), claimed_(std::move(claimed)), size_(size) {}

  // The mark goes last, so that an interruption leaves no unmarked data.
  Status discard_partial() override {
    const auto start = read_start();
    if (!start) return start.error();
    const std::string_view found(start.value()->bytes.data(), kFirstBlock);
    std::uint64_t written = 0;
    std::from_chars(found.data() + kPartialMark.size(), found.data() + found.size(), written);
    if (found != partial_mark(written)) return ok_status();
    const std::uint64_t end = (written / kExaminedBytes + 1) * kExaminedBytes;
    const Status zeroed = erase(kFirstBlock, std::min(end, size_));
    return zeroed ? write_zeros(0, kFirstBlock) : zeroed;
  }

  Result<ExistingVolume> examine() override {
    const auto start = read_start();
    if (!start) return start.error();
    return ExistingVolume{!start.value()->is_zero(0, kExaminedBytes), size_, size_};
  }

  Status create(std::uint64_t, const SourceImage* source) override {
    if (source == nullptr) return ok_status();
    if (const Status unlocked = block::check_unlocked({.image = image_}); !unlocked)
      return unlocked;
    const auto mark = std::make_unique<DeviceStart>();
    std::ranges::copy(partial_mark(source->size()), mark->bytes.begin());
    if (::pwrite(device_.get(), mark->bytes.data(), kFirstBlock, 0) != ssize_t{kFirstBlock}) {
      return system_error("cannot write to " + image_.path, errno);
    }
    Status done = sync();
    if (done) done = source->copy(image_, kFirstBlock, source->size());
    if (done) done = sync();
    if (done) done = source->copy(image_, 0, std::min(source->size(), kFirstBlock));
    return done ? sync() : done;
  }

  Status remove() override {
    const Status unlocked = block::check_unlocked({.image = image_});
    if (!unlocked) return unlocked;
    return context_.cancelled() ? Error{"the job was cancelled"} : erase(0, size_);
  }

 private:
  // The next VM must not find the data of this one. A cancelled job still takes the first step.
  Status erase(std::uint64_t begin, std::uint64_t end) const {
    constexpr std::uint64_t kStep = 256U << 20;
    Status done = ok_status();
    for (std::uint64_t at = begin; done && at < end; at += kStep) {
      if (at > begin && context_.cancelled()) return Error{"the job was cancelled"};
      context_.progress(at, end);
      done = write_zeros(at, std::min(at + kStep, end));
    }
    return done;
  }

  Result<std::unique_ptr<DeviceStart>> read_start() const {
    auto start = std::make_unique<DeviceStart>();
    if (::pread(device_.get(), start->bytes.data(), kExaminedBytes, 0) == ssize_t{kExaminedBytes}) {
      return Result<std::unique_ptr<DeviceStart>>(std::move(start));
    }
    return system_error("cannot read " + image_.path, errno);
  }

  Status sync() const {
    return ::fsync(device_.get()) == 0 ? ok_status()
                                       : system_error("cannot sync " + image_.path, errno);
  }

  Status write_zeros(std::uint64_t begin, std::uint64_t end) const {
    std::array<std::uint64_t, 2> range{begin, end - begin};
    if (::ioctl(device_.get(), BLKZEROOUT, range.data()) == 0) return sync();
    return system_error("cannot erase " + image_.path, errno);
  }

  const block::JobContext& context_;
  const block::DiskImage image_;
  const ClaimedDevice claimed_;
  const Descriptor& device_ = claimed_.device;
  const std::uint64_t size_;
};

}  // namespace

// Direct I/O sees what other hosts have written.
OpenedStore open_device_store(const block::JobContext& context, block::DiskImage image) {
  auto claimed = claim_device(image.path, O_RDWR | O_DIRECT);
  if (!claimed) return claimed.error();
  const auto size = device_size(claimed.value().device, image.path);
  if (!size) return size.error();
  if (size.value() < kExaminedBytes) return Error{image.path + " is smaller than 1 MiB"};
  return OpenedStore(std::make_unique<DeviceVolume>(context, std::move(image),
                                                    std::move(claimed).value(), size.value()));
}

Result<FreeSpace> measure_luns(const CheckPool& request) {
  FreeSpace space;
  for (const auto& [name, path] : request.pool.luns) {
    const Descriptor device(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
    const auto size = device_size(device, path);
    if (!size) return size.error();
    space.size += size.value();
    if (!request.volumes.contains(name)) space.free += size.value();
  }
  return space;
}

Result<FreeSpace> measure_volume_group(const std::string& name) {
  const auto output =
      drbd::run_program({"lvm", "vgs", drbd::kLvmSettings, "--noheadings", "--units=b",
                         "--nosuffix", "--options=vg_size,vg_free", "--quiet", name},
                        std::chrono::minutes(1));
  if (!output) return output.error();
  std::istringstream lines(output.value());
  FreeSpace space;
  for (std::string line; std::getline(lines, line);) {  // warnings may come first
    if (std::istringstream(line) >> space.size >> space.free) return space;
  }
  return Error{"LVM has not reported the size of " + name};
}

}  // namespace clusterd::volumes
