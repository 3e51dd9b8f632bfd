#include "resource-agents/block/capture/scratch_file.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <algorithm>

#include "clusterd/os/file.h"
#include "clusterd/os/tool.h"
#include "resource-agents/block/capture/bitmap_image.h"
#include "resource-agents/block/image/temporary_encryption.h"

namespace clusterd::block {

Result<Descriptor> create_qcow2(const std::string& path, std::uint64_t size,
                                const std::string& passphrase) {
  Descriptor file(::open(path.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (!file) return system_error("cannot create " + path, errno);
  if (!passphrase.empty()) {
    const auto header = new_luks_header(passphrase);
    const Status written =
        header ? write_encrypted_image(file.get(), size, header.value()) : header.error();
    if (!written) return written.error().in("cannot create " + path);
    return Result<Descriptor>(std::move(file));
  }
  const auto created =
      run_tool({"/usr/bin/qemu-img", "create", "-q", "-f", "qcow2", path, std::to_string(size)},
               Duration(60'000), ToolStderr::captured);
  if (!created) return created.error();
  if (!created.value().succeeded) return Error{created.value().output}.in("cannot create " + path);
  return Result<Descriptor>(std::move(file));
}

Result<ScratchFile> ScratchFile::create(const std::string& path, std::uint64_t size,
                                        std::uint64_t reserve, const std::string& passphrase) {
  auto file = create_qcow2(path, size, passphrase);
  if (!file) return file.error();
  ScratchFile scratch(path, std::move(file).value());
  scratch.observer_ = Descriptor(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!scratch.observer_) return system_error("cannot open " + path, errno);
  // The tables of a qcow2 image need less than a thousandth of its size.
  scratch.largest_ = size + size / 1000 + (1U << 20);
  scratch.reserve_ = std::min(reserve, scratch.largest_);
  if (const Status reserved = scratch.renew(); !reserved) return reserved.error();
  return Result<ScratchFile>(std::move(scratch));
}

Status ScratchFile::renew() {
  struct stat status{};
  if (::fstat(file_.get(), &status) != 0) return system_error("cannot examine " + path_, errno);
  const auto used = static_cast<std::uint64_t>(status.st_size);
  if (allocated_ >= std::min(largest_, used + reserve_ / 4 * 3)) return ok_status();
  const std::uint64_t wanted = std::min(largest_, used + reserve_);
  struct statvfs space{};
  if (::fstatvfs(file_.get(), &space) != 0) return system_error("cannot examine " + path_, errno);
  const std::uint64_t available = space.f_bavail * space.f_frsize;
  const std::uint64_t needed = wanted - allocated_ + reserve_;
  if (available < needed) {
    return Error{fmt::format("the file system of {} has {} MiB available, but {} MiB are needed",
                             path_, available >> 20, needed >> 20)};
  }
  // On a file system that cannot allocate in advance, such as ZFS, only the check above remains.
  if (::fallocate(file_.get(), FALLOC_FL_KEEP_SIZE, static_cast<off_t>(allocated_),
                  static_cast<off_t>(wanted - allocated_)) != 0 &&
      errno != EOPNOTSUPP) {
    return system_error("cannot reserve space for " + path_, errno);
  }
  allocated_ = wanted;
  return ok_status();
}

Status ScratchFile::check_writeback() const {
  if (::sync_file_range(observer_.get(), 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE) == 0) {
    return ok_status();
  }
  return system_error("cannot write " + path_, errno);
}

}  // namespace clusterd::block
