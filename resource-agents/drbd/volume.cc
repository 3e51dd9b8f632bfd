#include "resource-agents/drbd/volume.h"

#include <endian.h>
#include <fcntl.h>
#include <fmt/core.h>
#include <linux/fs.h>
#include <sys/ioctl.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstring>
#include <mutex>
#include <random>
#include <sstream>

#include "clusterd/base/units.h"
#include "clusterd/os/block_devices.h"
#include "clusterd/os/file.h"
#include "resource-agents/drbd/proc_status.h"
#include "resource-agents/drbd/programs.h"
#include "resource-agents/drbd/volume_stamp.h"

namespace clusterd::drbd {
namespace {

constexpr std::uint64_t kSuperblock = 4096;
constexpr std::uint64_t kFixedMetadata = kSuperblock + 32768;  // with the activity log
constexpr std::uint64_t kDataPerBitmapByte = 8 * 4096;
constexpr std::uint64_t kVolumeHead = 1 << 20;  // also the smallest metadata device
constexpr std::uint64_t kZeroingStep = 16 << 20;

// Held while extents are allocated, so that no other mirror takes those of append_draft().
std::mutex allocation_mutex;

std::uint64_t metadata_size(std::uint64_t data) {
  const std::uint64_t per_block = kDataPerBitmapByte * kSuperblock;
  return kFixedMetadata + (data + per_block - 1) / per_block * kSuperblock;
}

std::string size_option(std::uint64_t bytes) {
  return fmt::format("--size={}k", (bytes + 1023) / 1024);
}

struct OpenDevice {
  Descriptor fd;
  std::uint64_t size = 0;

  [[nodiscard]] off_t superblock(bool internal) const {
    return static_cast<off_t>(internal ? (size / kSuperblock - 1) * kSuperblock : 0);
  }
};

// O_EXCL fails while DRBD, a file system or LVM uses the device.
Result<OpenDevice> open_device(const std::string& path, int flags) {
  OpenDevice device{Descriptor(::open(path.c_str(), flags | O_DIRECT | O_CLOEXEC))};
  if (!device.fd || ::ioctl(device.fd.get(), BLKGETSIZE64, &device.size) != 0) {
    return system_error("cannot open the block device " + path, errno);
  }
  return device;
}

Result<std::uint64_t> size_of_device(const std::string& path) {
  const auto device = open_device(path, O_RDONLY);
  if (!device) return device.error();
  return device.value().size;
}

// Zeroes durably from `offset`, which it advances, to `end` or the end of the device. Returns
// whether it has got there within `limit`.
Result<bool> zero_device(const std::string& path, std::uint64_t& offset, std::uint64_t end,
                         std::optional<Duration> limit) {
  const auto device = open_device(path, O_WRONLY | O_EXCL);
  if (!device) return device.error();
  const int fd = device.value().fd.get();
  const auto began = std::chrono::steady_clock::now();
  end = std::min(end, device.value().size);
  while (offset < end && (!limit || std::chrono::steady_clock::now() - began < *limit)) {
    const std::array<std::uint64_t, 2> range{offset, std::min(kZeroingStep, end - offset)};
    if (::ioctl(fd, BLKZEROOUT, range.data()) != 0)
      return system_error("cannot zero " + path, errno);
    offset += range[1];
  }
  if (::fdatasync(fd) != 0) return system_error("cannot flush " + path, errno);
  return offset >= end;
}

Status zero_range(const std::string& path, std::uint64_t offset, std::uint64_t end) {
  const auto zeroed = zero_device(path, offset, end, std::nullopt);
  return zeroed ? ok_status() : zeroed.error();
}

// Zeroes the part of a volume that the resynchronization of `size` bytes does not overwrite.
Status zero_beyond(const std::string& path, std::uint64_t size) {
  return zero_range(path, size / kSuperblock * kSuperblock, UINT64_MAX);
}

Status erase_superblock(const BackingDevices& devices) {
  const auto device = open_device(devices.metadata, O_RDONLY);
  if (!device) return device.error();
  const auto offset = static_cast<std::uint64_t>(device.value().superblock(devices.is_internal()));
  return zero_range(devices.metadata, offset, offset + kSuperblock);
}

struct Superblock {
  VolumeId id{};           // the device UUID
  std::uint64_t size = 0;  // that the DRBD device last had, in bytes
};

// Returns nullopt if there is no metadata. The layout is that of struct meta_data_on_disk in
// drbd_main.c.
Result<std::optional<Superblock>> read_superblock(const BackingDevices& devices) {
  const auto device = open_device(devices.metadata, O_RDONLY);
  if (!device) return device.error();
  alignas(kSuperblock) std::array<char, kSuperblock> block{};
  const ssize_t got = ::pread(device.value().fd.get(), block.data(), block.size(),
                              device.value().superblock(devices.is_internal()));
  if (got != std::ssize(block)) {
    return system_error("cannot read " + devices.metadata, got < 0 ? errno : EIO);
  }
  const std::string_view magic(&block[60], 4);
  // DRBD_MD_MAGIC_08 and DRBD_MD_MAGIC_84_UNCLEAN.
  if (magic == "\x83\x74\x02\x6b" || magic == "\x83\x74\x02\x6c") {
    std::uint64_t uuid = 0;
    std::memcpy(&uuid, &block[40], sizeof uuid);
    std::uint64_t sectors = 0;
    std::memcpy(&sectors, block.data(), sizeof sectors);
    return std::optional(Superblock{VolumeId(be64toh(uuid)), be64toh(sectors) * 512});
  }
  if (magic == "\x83\x74\x02\x6d") {
    return Error{devices.metadata + " has the metadata of DRBD 9. Convert it with drbdmeta"};
  }
  return std::optional<Superblock>();
}

// Returns the rows of a report, without LVM's warnings. The first column must be one path, and any
// others follow after commas.
Result<std::set<std::string>> query_paths(const std::string& columns, const std::string& subject,
                                          const std::string& report = "lvs") {
  const auto output =
      run_program({"lvm", report, kLvmSettings, "--reportformat=basic", "--noheadings",
                   "--separator=,", "--options=" + columns, subject});
  if (!output) return output.error();
  std::set<std::string> paths;
  std::istringstream lines(output.value());
  for (std::string first, rest; lines >> first; std::getline(lines, rest)) {
    if (first.starts_with('/') && !first.ends_with(':')) paths.insert(first);
  }
  return paths;
}

}  // namespace

Result<std::set<std::string>> mirrors_with_volumes() {
  static constexpr std::string_view kPrefix = "/clusterd_";
  const auto paths = query_paths("lv_path", "--select=lv_name=~^clusterd_");
  if (!paths) return paths.error();
  std::set<std::string> mirrors;
  for (const std::string& path : paths.value()) {
    const std::string name = path.substr(path.rfind('/'));
    if (name.starts_with(kPrefix) && name.find('+') == name.npos) {
      mirrors.insert(name.substr(kPrefix.size()));
    }
  }
  return mirrors;
}

std::uint32_t sector_size_of_group(const std::string& group) {
  const auto disks = query_paths("pv_name", group, "vgs");
  if (!disks) return 0;  // the copy then reports the same failure of LVM
  std::set<std::uint32_t> sizes;
  for (const std::string& path : disks.value()) {
    if (const auto disk = BlockDevice::at(path)) sizes.insert(disk->sector_size());
  }
  return sizes.size() == 1 ? *sizes.begin() : 0;
}

BackingDevices backing_devices(const std::string& mirror, const MirrorEnd& end) {
  if (!end.device.empty()) return {end.device, end.metadata.empty() ? end.device : end.metadata};
  const std::string data = fmt::format("/dev/{}/clusterd_{}", end.volume_group, mirror);
  return {data, data + "+meta"};  // no mirror has a plus sign in its name
}

CopyVolume::CopyVolume(MirrorFiles files, const MirrorSetup& setup)
    : files_(std::move(files)),
      minor_(setup.minor),
      group_(setup.local.device.empty() ? setup.local.volume_group : ""),
      devices_(backing_devices(files_.mirror, setup.local)),
      draft_(devices_.data + "+new") {}

Result<MirrorVolume> CopyVolume::examine() const {
  if (!group_.empty() && !(path_exists(devices_.data) && path_exists(devices_.metadata))) {
    const auto volumes = list_volumes();
    if (!volumes) return volumes.error();
    for (const std::string& path : {devices_.data, devices_.metadata}) {
      if (!volumes.value().contains(path)) {
        return path == devices_.data ? MirrorVolume::absent : MirrorVolume::no_metadata;
      }
      if (path_exists(path)) continue;
      if (const Status on = change_volumes({"lvchange", "--activate=y", path}); !on)
        return on.error();
    }
  }
  const auto found = read_superblock(devices_);
  if (!found) return found.error();
  return found.value() ? MirrorVolume::present : MirrorVolume::no_metadata;
}

Result<VolumeId> CopyVolume::identify() const {
  const auto found = read_superblock(devices_);
  if (!found) return found.error();
  if (!found.value()) return Error{devices_.metadata + " has no DRBD metadata"};
  return found.value()->id;
}

Result<std::uint64_t> CopyVolume::used_size() const {
  const auto found = read_superblock(devices_);
  if (!found) return found.error();
  return std::max(device_size(minor_), found.value().value_or(Superblock{}).size);
}

Result<std::uint64_t> CopyVolume::capacity() const {
  const auto size = size_of_device(devices_.data);
  if (!size || (group_.empty() && !devices_.is_internal())) return size;
  const std::uint64_t aligned = size.value() / kSuperblock * kSuperblock;
  return aligned - std::min(aligned, group_.empty() ? metadata_size(size.value()) : kStampSize);
}

std::uint32_t CopyVolume::sector_size() const {
  const auto device = BlockDevice::at(devices_.data);
  return device ? device->sector_size() : 0;
}

// The bitmap follows the superblock and the activity log, and grows with the data.
Result<std::optional<std::uint64_t>> CopyVolume::spare_block() const {
  using Offset = std::optional<std::uint64_t>;
  if (group_.empty()) return Offset();
  const auto data = size_of_device(devices_.data);
  if (!data) return data.error();
  const auto metadata = size_of_device(devices_.metadata);
  if (!metadata) return metadata.error();
  const std::uint64_t end = metadata.value() / kSuperblock * kSuperblock;
  return end > metadata_size(data.value()) ? Offset(end - kSuperblock) : Offset();
}

// LVM defers a merge while DRBD has the volume open. lvs(8) shows that with the volume type O.
Result<bool> CopyVolume::awaits_merge() const {
  if (group_.empty() || (path_exists(devices_.data) && path_exists(devices_.metadata)))
    return false;
  const auto rows = query_paths("lv_path,lv_attr", group_);
  if (!rows) return rows.error();
  return std::ranges::any_of(rows.value(), [&](const std::string& row) {
    return row.starts_with(devices_.data + ",O") || row.starts_with(devices_.metadata + ",O");
  });
}

Status CopyVolume::change_identity() const {
  const Status applied = prepare_attach(false);
  return applied ? write_device_uuid() : applied;
}

Status CopyVolume::create(std::uint64_t size, bool zeroed) const {
  const auto found = examine();
  if (!found) return found.error();
  if (found.value() == MirrorVolume::present) return ok_status();
  if (found.value() == MirrorVolume::absent) {
    if (Status added = add_volume(draft_, size + kStampSize); !added) return added;
    const Status created = create_data(size, zeroed);
    if (created || change_volumes({"lvremove", draft_})) return created;
    return created.error().in(draft_ + " is left over");
  }
  if (zeroed) {
    return Error{devices_.data + " has no DRBD metadata, but may hold data. Rename or remove it"};
  }
  if (!group_.empty()) {
    // A larger volume of an earlier mirror would expose its data when this one grows.
    if (Status cleared = zero_beyond(devices_.data, size); !cleared) return cleared;
    const auto existing = capacity();
    return existing ? create_metadata(existing.value()) : existing.error();
  }
  // Unlike drbdmeta, this fails if the device is in use.
  if (Status erased = erase_superblock(devices_); !erased) return erased;
  return write_metadata();
}

// The volume gets its name last, so it never exists with the metadata or data of a predecessor.
Status CopyVolume::create_data(std::uint64_t size, bool zeroed) const {
  if (Status created = create_metadata(size); !created) return created;
  if (Status cleared = zero_beyond(draft_, zeroed ? 0 : size); !cleared) return cleared;
  return change_volumes({"lvrename", draft_, devices_.data});
}

Status CopyVolume::create_metadata(std::uint64_t size) const {
  if (Status added = add_volume(devices_.metadata, metadata_size(size) + kVolumeHead); !added)
    return added;
  if (Status cleared = zero_range(devices_.metadata, 0, kVolumeHead); !cleared) return cleared;
  return write_metadata();
}

// Unlike drbdadm, drbdmeta leaves the device UUID at 0.
Status CopyVolume::write_metadata() const {
  if (Status created = run_drbdmeta({"create-md", "--force"}); !created) return created;
  return write_device_uuid();
}

Status CopyVolume::write_device_uuid() const {
  std::random_device random;
  const std::uint64_t uuid = std::uniform_int_distribution<std::uint64_t>(1)(random);
  return run_drbdmeta({"write-dev-uuid", fmt::format("{:016X}", uuid), "--force"});
}

// DRBD grows by itself when it connects two larger volumes. Zeroing after lvextend could therefore
// destroy a guest's data, so the extents are zeroed first, as a volume of their own.
Status CopyVolume::extend(std::uint64_t size) {
  const auto present = capacity();
  if (!present) return present.error();
  if (present.value() >= size) return abandon_draft();
  if (group_.empty()) {
    return Error{fmt::format("the adopted device {} holds {}, but the mirror needs {}. Enlarge it",
                             devices_.data, format_size(present.value()), format_size(size))};
  }
  // Any failure begins again with a new draft.
  Extension progress = std::exchange(extension_, std::nullopt).value_or(Extension{});
  if (progress.size != size) {
    const auto metadata = size_of_device(devices_.metadata);
    if (!metadata) return metadata.error();
    if (Status added = add_volume(draft_, size - present.value()); !added) return added;
    if (const std::uint64_t needed = metadata_size(size) + kVolumeHead; metadata.value() < needed) {
      const std::lock_guard lock(allocation_mutex);
      if (Status grown = change_volumes({"lvextend", size_option(needed), devices_.metadata});
          !grown)
        return grown;
    }
    progress = {size, 0};
  }
  const auto finished = zero_device(draft_, progress.zeroed, UINT64_MAX, Duration(1000));
  if (!finished) return finished.error();
  if (finished.value()) return append_draft(size);
  extension_ = progress;
  return ok_status();
}

// The block of the stamp is about to become data, which must be zeros on both copies.
Status CopyVolume::erase_data_stamp() const {
  const auto offset = capacity();
  if (!offset) return offset.error();
  const auto used = used_size();
  if (!used) return used.error();
  if (used.value() > offset.value()) return ok_status();  // it is data already
  const auto device = open_device(devices_.data, O_WRONLY | O_DSYNC);
  if (!device) return device.error();
  alignas(kStampSize) const std::array<char, kStampSize> zeros{};
  const ssize_t put = ::pwrite(device.value().fd.get(), zeros.data(), zeros.size(),
                               static_cast<off_t>(offset.value()));
  if (put == std::ssize(zeros)) return ok_status();
  const int cause = put < 0 ? errno : EIO;
  return system_error("cannot zero " + devices_.data, cause);
}

Status CopyVolume::append_draft(std::uint64_t size) const {
  const auto extents = query_paths("seg_pe_ranges", draft_);
  if (!extents) return extents.error();
  if (extents.value().empty()) return Error{"LVM reports no extents for " + draft_};
  if (Status erased = erase_data_stamp(); !erased) return erased;
  std::vector<std::string> command{"lvextend", size_option(size + kStampSize), devices_.data};
  command.insert(command.end(), extents.value().begin(), extents.value().end());
  const std::lock_guard lock(allocation_mutex);
  if (Status removed = change_volumes({"lvremove", draft_}); !removed) return removed;
  return change_volumes(command);
}

Status CopyVolume::abandon_draft() {
  extension_.reset();
  if (group_.empty() || !path_exists(draft_)) return ok_status();
  return change_volumes({"lvremove", draft_});
}

Status CopyVolume::discard() const {
  for (const std::string& path : {devices_.data, devices_.metadata}) {
    if (group_.empty() || !path_exists(path)) continue;
    if (Status removed = change_volumes({"lvremove", path}); !removed) return removed;
  }
  return ok_status();
}

Status CopyVolume::wipe() const {
  const auto found = examine();
  if (!found) return found.error();
  return found.value() == MirrorVolume::present ? erase_superblock(devices_) : ok_status();
}

Status CopyVolume::prepare_attach(bool for_rebuild) const {
  const Status applied = run_drbdmeta({"apply-al"});
  if (!applied || !for_rebuild) return applied;
  // The ninth field of `drbdmeta show-gi` is the flag MDF_FULL_SYNC. Empty fields are kept.
  return run_drbdmeta({"set-gi", "::::::::1", "--force"});
}

Result<std::set<std::string>> CopyVolume::list_volumes() const {
  return query_paths("lv_path", group_);
}

Status CopyVolume::change_volumes(std::vector<std::string> command) const {
  command.insert(command.begin() + 1, {kLvmSettings, "--yes"});
  command.insert(command.begin(), "lvm");
  return run_on_host(files_, command);
}

// Replaces a volume with that path, which the caller knows to hold nothing of value.
Status CopyVolume::add_volume(const std::string& path, std::uint64_t size) const {
  const auto volumes = list_volumes();
  if (!volumes) return volumes.error();
  if (volumes.value().contains(path)) {
    if (Status removed = change_volumes({"lvremove", path}); !removed) return removed;
  }
  const std::lock_guard lock(allocation_mutex);
  // The initramfs lacks clusterd's udev rule, and would interpret the guest's data.
  return change_volumes({"lvcreate", size_option(size), "--wipesignatures=n",
                         "--setautoactivation=n", "--name=" + path.substr(path.rfind('/') + 1),
                         group_});
}

Status CopyVolume::run_drbdmeta(const std::vector<std::string>& command) const {
  // With a minor, drbdmeta needs a lock in /var/lock, which any user can take. Only internal
  // metadata needs the minor, under which drbdmeta records its position for `check-resize`.
  std::vector<std::string> whole{"drbdmeta", devices_.is_internal() ? std::to_string(minor_) : "-",
                                 "v08", devices_.metadata,
                                 devices_.is_internal() ? "internal" : "flex-external"};
  whole.insert(whole.end(), command.begin(), command.end());
  const auto ran = run_program(whole);
  return ran ? ok_status() : ran.error();
}

}  // namespace clusterd::drbd
