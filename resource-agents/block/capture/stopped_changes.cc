#include "resource-agents/block/capture/stopped_changes.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <cstdlib>

#include "clusterd/os/file.h"
#include "resource-agents/block/capture/bitmap_image.h"

namespace clusterd::block {

std::optional<FileVersion> file_version(const DiskImage& image) {
  if (image.driver() != "raw" && !image.is_raw_luks()) return std::nullopt;
  if (image.options.at("file").at("driver") != "file") return std::nullopt;
  const ActingAs acting(image.user);
  // Unlike stat(), opening the file makes NFS renew its cached attributes.
  const Descriptor file(::open(image.path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  struct stat status {};
  if (::fstat(file.get(), &status) != 0 || !S_ISREG(status.st_mode) ||
      status.st_ctim.tv_nsec == 0) {
    return std::nullopt;
  }
  const auto nanoseconds = [](const timespec& t) { return t.tv_sec * 1'000'000'000LL + t.tv_nsec; };
  return FileVersion{status.st_ino, static_cast<std::uint64_t>(status.st_size),
                     nanoseconds(status.st_mtim), nanoseconds(status.st_ctim)};
}

const DiskChanges* proven_changes(const ChangeRecord& record, const DiskImage& image) {
  const auto version = record.contains(image.target) ? file_version(image) : std::nullopt;
  return version ? changes_until_stop(record, image.target, *version) : nullptr;
}

Result<DiskImage> with_bitmaps(const JobContext& context, DiskImage image,
                               const DiskChanges& changes) {
  std::string path = context.directory + "/bitmaps-XXXXXX";
  const Descriptor file(::mkostemp(path.data(), O_CLOEXEC));
  if (!file || (image.user && ::fchown(file.get(), image.user->uid, image.user->gid) != 0)) {
    return system_error("cannot create " + path, errno);
  }
  const Status written = write_bitmap_image(file.get(), changes, ImageData::internal);
  if (!written) return written.error();
  image.options = {{"driver", "qcow2"},
                   {"file", {{"driver", "file"}, {"filename", path}}},
                   {"backing", image.options}};
  return image;
}

}  // namespace clusterd::block
