#include "clusterd/os/image_file.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <ctime>

#include "clusterd/os/file.h"

namespace clusterd {

Result<ImageFile> ImageFile::open(const std::string& path) {
  // To open another kind of device can have an effect.
  struct stat status{};
  if (::stat(path.c_str(), &status) != 0) return system_error("cannot find " + path, errno);
  if (!S_ISREG(status.st_mode) && !S_ISBLK(status.st_mode)) {
    return Error{path + " is neither a file nor a block device"};
  }
  ImageFile image(path, Descriptor(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK)));
  // NFS may have answered the first call from its cache, which open() renews.
  if (!image.file_ || ::fstat(image.file_.get(), &status) != 0) {
    return system_error("cannot read " + path, errno);
  }
  image.is_device_ = S_ISBLK(status.st_mode);
  const off_t bytes = image.is_device_ ? ::lseek(image.file_.get(), 0, SEEK_END) : status.st_size;
  if (bytes < 0) return system_error("cannot read " + path, errno);
  image.shows_changes_ = !image.is_device_ && std::time(nullptr) > status.st_ctim.tv_sec + 1;
  image.fingerprint_.bytes = static_cast<std::uint64_t>(bytes);
  image.fingerprint_.inode =
      digest_of(fmt::format("{} {} {}.{} {}.{}", status.st_ino, bytes, status.st_mtim.tv_sec,
                            status.st_mtim.tv_nsec, status.st_ctim.tv_sec, status.st_ctim.tv_nsec));
  return {std::move(image)};
}

Result<std::string> ImageFile::read(std::uint64_t offset, std::size_t length) const {
  std::string bytes(length, '\0');
  std::size_t done = 0;
  while (done < length && offset < fingerprint_.bytes) {
    const ssize_t count =
        ::pread(file_.get(), &bytes[done], length - done, static_cast<off_t>(offset + done));
    if (count == 0) break;
    if (count < 0 && errno != EINTR) return system_error("cannot read " + path_, errno);
    if (count > 0) done += static_cast<std::size_t>(count);
  }
  bytes.resize(done);
  return bytes;
}

Result<Digest> ImageFile::digest(const std::function<bool()>& cancelled) const {
  constexpr std::size_t kPiece = 1U << 20;
  Hasher hasher;
  for (std::uint64_t offset = 0; offset < fingerprint_.bytes; offset += kPiece) {
    if (cancelled()) return Error{"the job was cancelled"};
    const auto piece = read(offset, kPiece);
    if (!piece) return piece.error();
    hasher.bytes(piece.value().data(), piece.value().size());
  }
  return hasher.digest();
}

std::optional<ImageFingerprint> fingerprint_local_image(const std::string& path, bool is_remote) {
  // A larger image is not worth the delay, because this node can copy it without the digest.
  constexpr std::uint64_t kLargestDigested = 4ULL << 30;
  const auto file = ImageFile::open(path);
  if (!file) return std::nullopt;
  ImageFingerprint found = file.value().fingerprint();
  if (!is_remote && found.bytes > kLargestDigested) return found;
  // Without the digest, no copy matches.
  if (const auto content = file.value().digest([] { return false; })) {
    found.content = content.value();
  }
  return found;
}

}  // namespace clusterd
