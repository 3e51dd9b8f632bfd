#include "clusterd/os/space_reserve.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <ctime>
#include <random>

#include "clusterd/os/free_space.h"

namespace clusterd {
namespace {

bool is_out_of_space(int error) {
  return error == ENOSPC || error == EDQUOT;
}

bool holds_slice(const struct stat& status) {
  constexpr std::uint64_t kStatBlock = 512;  // the unit of st_blocks, stat(2)
  return static_cast<std::uint64_t>(status.st_blocks) * kStatBlock >= SpaceReserve::kSlice;
}

// A copy of the directory, or a power failure, leaves slices without blocks. A new slice may still
// be in the making, and ZFS reports its blocks only after some seconds.
bool remove_if_hollow(const std::string& path) {
  constexpr std::time_t kSettledSeconds = 60;
  struct stat status {};
  return ::stat(path.c_str(), &status) == 0 && !holds_slice(status) &&
         status.st_mtime + kSettledSeconds < std::time(nullptr) && ::unlink(path.c_str()) == 0;
}

// Returns false and sets errno if it cannot. ZFS allocates nothing in fallocate() and compresses
// zeros, so it needs random data.
bool occupy_slice(int fd) {
  constexpr auto kBytes = static_cast<off_t>(SpaceReserve::kSlice);
  if (::fallocate(fd, 0, 0, kBytes) != 0 && errno != EOPNOTSUPP) return false;
  struct stat status {};
  if (::fstat(fd, &status) != 0) return false;
  if (holds_slice(status)) return true;
  std::minstd_rand random(std::random_device{}());
  std::string noise(SpaceReserve::kSlice, '\0');
  std::ranges::generate(noise, [&] { return static_cast<char>(random() >> 8); });
  return write_fully(fd, 0, noise);
}

}  // namespace

SpaceReserve SpaceReserve::beside(const std::string& path) {
  return SpaceReserve(path.substr(0, path.rfind('/')));
}

Status SpaceReserve::resize(std::uint64_t bytes) const {
  constexpr std::uint64_t kLeftFree = 64U << 20;
  constexpr std::uint64_t kLeftInodes = 1024;
  const auto names = list_directory(folder(), IfMissing::empty);
  if (!names) return names.error();
  std::size_t present = 0;
  for (const std::string& name : names.value()) {
    if (!remove_if_hollow(folder() + "/" + name)) ++present;
  }
  const std::size_t wanted = (bytes + kSlice - 1) / kSlice;
  if (present >= wanted) {
    if (present == wanted || release(present - wanted, 0) > 0) return ok_status();
    return Error{"cannot delete the files in " + folder()};
  }
  const auto measured = measure_space(directory_);
  if (!measured) return measured.error();
  const FreeSpace& space = measured.value();
  const std::uint64_t left = std::min(kLeftFree, space.size / 4);
  if (space.lacks(left, kLeftInodes)) return ok_status();
  const auto added = add(std::min(wanted - present, (space.free - left) / kSlice));
  return added ? ok_status() : added.error();
}

std::size_t SpaceReserve::restore(std::size_t slices) const {
  const auto added = add(slices);
  return added ? added.value() : 0;  // resize() reports a lasting error
}

Result<std::size_t> SpaceReserve::add(std::size_t slices) const {
  std::size_t added = 0;
  const auto stop = [&](int error) -> Result<std::size_t> {
    if (is_out_of_space(error)) return added;
    return system_error("cannot reserve space in " + folder(), error);
  };
  if (slices == 0) return added;
  if (::mkdir(folder().c_str(), 0700) != 0 && errno != EEXIST) return stop(errno);
  for (std::size_t number = 0; added < slices; ++number) {
    const std::string path = folder() + "/" + std::to_string(number);
    const Descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!file && errno == EEXIST) continue;
    if (!file) return stop(errno);
    if (!occupy_slice(file.get())) {
      const int error = errno;
      ::unlink(path.c_str());
      return stop(error);
    }
    ++added;
  }
  return added;
}

std::size_t SpaceReserve::release(std::size_t slices, std::uint64_t keep) const {
  const auto names = list_directory(folder());
  if (!names) return 0;
  std::size_t left = names.value().size();
  std::size_t released = 0;
  for (const std::string& name : names.value()) {
    if (released == slices || left-- <= keep / kSlice) break;
    if (::unlink((folder() + "/" + name).c_str()) == 0) ++released;
  }
  return released;
}

// Only an allocation shows whether root can still write: statvfs() reports ext4's blocks for root
// together with those that the file system keeps for itself.
std::size_t SpaceReserve::claim(const File& file, std::uint64_t offset, std::uint64_t bytes,
                                std::uint64_t keep) const {
  const auto is_full = [&] {
    if (::fallocate(file.descriptor(), FALLOC_FL_KEEP_SIZE, static_cast<off_t>(offset),
                    static_cast<off_t>(bytes)) == 0) {
      return false;
    }
    if (errno != EOPNOTSUPP) return is_out_of_space(errno);
    const auto space = measure_space(directory_);
    return space && space.value().free < bytes;
  };
  // One write must not use up the reserve if another program takes every slice, or if the file
  // system frees deleted files only later.
  const std::size_t limit = 2 * (bytes / kSlice) + 8;
  std::size_t released = 0;
  while (released < limit && is_full()) {
    const std::size_t more = release(std::max<std::size_t>(1, released / 2), keep);
    if (more == 0) break;
    released += more;
  }
  return released;
}

std::size_t SpaceReserve::allocate(const File& file, std::uint64_t offset,
                                   std::uint64_t bytes) const {
  return claim(file, offset, bytes, 0);
}

std::size_t SpaceReserve::make_room(std::uint64_t bytes, std::uint64_t keep) const {
  constexpr std::uint64_t kInodes = 16;
  constexpr std::uint64_t kDirectoryBytes = 64 * 1024;
  constexpr std::uint64_t kPlenty = 16U << 20;
  const auto measured = measure_space(directory_);
  if (!measured || !measured.value().lacks(bytes + kPlenty, kInodes)) return 0;
  const FreeSpace& space = measured.value();
  std::size_t released = space.lacks(0, kInodes) ? release(kInodes - space.free_inodes, keep) : 0;
  auto trial = File::open(directory_, O_WRONLY | O_TMPFILE);
  // Btrfs and XFS need free blocks even for an inode.
  if (!trial && space.free < kSlice) {
    released += release(1, keep);
    trial = File::open(directory_, O_WRONLY | O_TMPFILE);
  }
  return trial ? released + claim(trial.value(), 0, bytes + kDirectoryBytes, keep) : released;
}

}  // namespace clusterd
