#include "clusterd/os/image_header.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <string_view>

namespace clusterd {
namespace {

constexpr std::size_t kUsualHeaderSize = 4096;
constexpr std::uint64_t kLargestCluster = 2U << 20;  // the first cluster has the whole header
constexpr std::uint64_t kLongestBackingName = 1023;
constexpr std::uint64_t kLongestDataFileName = 4096;  // PATH_MAX
constexpr std::uint64_t kFormatExtension = 0xe2792aca;
constexpr std::uint64_t kDataFileExtension = 0x44415441;

std::uint64_t big_endian_at(std::string_view bytes, std::uint64_t at, std::size_t length) {
  std::uint64_t value = 0;
  for (const char byte : bytes.substr(at, length)) {
    value = value << 8U | static_cast<unsigned char>(byte);
  }
  return value;
}

}  // namespace

Descriptor open_image(const std::string& path) {
  const Descriptor located(::open(path.c_str(), O_PATH | O_CLOEXEC));
  struct stat status{};
  if (!located || ::fstat(located.get(), &status) != 0) return {};
  if (!S_ISREG(status.st_mode) && !S_ISBLK(status.st_mode)) {
    errno = EINVAL;
    return {};
  }
  const std::string self = "/proc/self/fd/" + std::to_string(located.get());
  return Descriptor(::open(self.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
}

std::optional<ImageHeader> read_image_header(const Descriptor& file) {
  std::string bytes(kUsualHeaderSize, '\0');
  // A device keeps its page cache while a partition map holds it, whatever other hosts write.
  struct stat status{};
  if (::fstat(file.get(), &status) == 0 && S_ISBLK(status.st_mode)) {
    ::posix_fadvise(file.get(), 0, 2 * kLargestCluster, POSIX_FADV_DONTNEED);
  }
  const auto read = [&] { return ::pread(file.get(), bytes.data(), bytes.size(), 0) >= 0; };
  if (!read()) return std::nullopt;
  ImageHeader header;
  header.is_other_format = bytes.starts_with(std::string_view("QED\0", 4)) ||
                           bytes.starts_with("KDMV") || bytes.starts_with("# Disk Descriptor");
  if (!bytes.starts_with("QFI\xfb")) return header;
  const std::uint64_t version = big_endian_at(bytes, 4, 4);
  const std::uint64_t name_at = std::min(big_endian_at(bytes, 8, 8), kLargestCluster);
  const std::uint64_t name_size = std::min(big_endian_at(bytes, 16, 4), kLongestBackingName);
  if (name_at + name_size > bytes.size()) {
    bytes.resize(name_at + name_size);
    if (!read()) return std::nullopt;
  }
  if (name_at != 0) header.backing = bytes.substr(name_at, name_size);
  header.size = big_endian_at(bytes, 24, 8);
  if (version < 2) return header;
  const std::uint64_t end = name_at != 0 ? name_at : bytes.size();
  std::uint64_t at = version == 2 ? 72 : big_endian_at(bytes, 100, 4);
  while (at + 8 <= end && big_endian_at(bytes, at, 4) != 0) {
    const std::uint64_t type = big_endian_at(bytes, at, 4);
    const std::uint64_t size = big_endian_at(bytes, at + 4, 4);
    if (type == kFormatExtension) header.backing_format = bytes.substr(at + 8, size);
    if (type == kDataFileExtension) {
      header.data_file = bytes.substr(at + 8, std::min(size, kLongestDataFileName));
    }
    at += 8 + (size + 7) / 8 * 8;
  }
  return header;
}

bool is_path_in_header(const std::string& name) {
  return !name.empty() && name.find(':') >= name.find('/');
}

}  // namespace clusterd
