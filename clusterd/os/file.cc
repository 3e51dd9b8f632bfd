#include "clusterd/os/file.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <utility>

namespace clusterd {

Error system_error(const std::string& what, int number) {
  std::array<char, 128> buffer{};
  return Error{what + ": " + strerror_r(number, buffer.data(), buffer.size())};
}
namespace {

// This is far above any valid state. It keeps a damaged file from exhausting the memory.
constexpr off_t kMaxFile = off_t{1} << 30;

}  // namespace

Error File::error(const char* what, int number) const {
  return system_error(path_ + ": " + what, number);
}

Result<File> File::open(const std::string& path, int flags) {
  File file;
  file.path_ = path;
  file.fd_.reset(::open(path.c_str(), flags | O_CLOEXEC, 0600));
  if (!file.fd_) return file.error("cannot be opened", errno);
  return file;
}

Result<std::string> File::read_all() const {
  struct stat info {};
  if (::fstat(fd_.get(), &info) != 0) return error("fstat", errno);
  if (!S_ISREG(info.st_mode)) return Error{path_ + " is not a regular file"};
  if (info.st_size > kMaxFile) return Error{path_ + " is larger than 1 GiB"};
  std::string bytes(static_cast<std::size_t>(info.st_size), '\0');
  std::size_t done = 0;
  while (done < bytes.size()) {
    const ssize_t got =
        ::pread(fd_.get(), bytes.data() + done, bytes.size() - done, static_cast<off_t>(done));
    if (got < 0 && errno == EINTR) continue;
    if (got < 0) return error("cannot be read", errno);
    if (got == 0) break;
    done += static_cast<std::size_t>(got);
  }
  bytes.resize(done);
  return bytes;
}

bool write_fully(int fd, std::uint64_t offset, std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t put = ::pwrite(fd, bytes.data(), bytes.size(), static_cast<off_t>(offset));
    if (put < 0 && errno == EINTR) continue;
    if (put == 0) errno = ENOSPC;
    if (put <= 0) return false;
    bytes.remove_prefix(static_cast<std::size_t>(put));
    offset += static_cast<std::uint64_t>(put);
  }
  return true;
}

Status File::write_at(std::uint64_t offset, std::string_view bytes) const {
  return write_fully(fd_.get(), offset, bytes) ? ok_status() : error("cannot be written", errno);
}

Status File::truncate(std::uint64_t size) const {
  if (::ftruncate(fd_.get(), static_cast<off_t>(size)) != 0) {
    return error("cannot be truncated", errno);
  }
  return ok_status();
}

Status File::sync(const SyncFunction& sync_data) const {
  // A failed sync is never retried, even after EINTR: the kernel reports lost pages only once.
  if (sync_data(fd_.get()) != 0) return error("cannot be made durable", errno);
  return ok_status();
}

Result<std::optional<std::string>> read_file(const std::string& path) {
  struct stat info {};
  if (::lstat(path.c_str(), &info) != 0 && errno == ENOENT) return std::optional<std::string>();
  auto file = File::open(path, O_RDONLY | O_NONBLOCK);
  if (!file) return file.error();
  auto bytes = file.value().read_all();
  if (!bytes) return bytes.error();
  return std::optional<std::string>(std::move(bytes).value());
}

Status write_file(const std::string& path, std::string_view bytes, const SyncFunction& sync_data) {
  auto file = File::open(path, O_WRONLY | O_CREAT | O_TRUNC);
  if (!file) return file.error();
  if (auto status = file.value().write_at(0, bytes); !status) return status;
  return file.value().sync(sync_data);
}

Status publish_file(const std::string& path, const std::string& draft, std::string_view bytes) {
  const auto file = File::open(draft, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW);
  Status done = file ? file.value().write_at(0, bytes) : file.error();
  if (done && ::rename(draft.c_str(), path.c_str()) != 0) done = system_error(path, errno);
  if (!done) ::unlink(draft.c_str());
  return done;
}

Result<std::vector<std::string>> list_directory(const std::string& path, IfMissing missing) {
  std::vector<std::string> names;
  std::error_code error;
  for (std::filesystem::directory_iterator entry(path, error), end; !error && entry != end;
       entry.increment(error)) {
    names.push_back(entry->path().filename());
  }
  if (!error || (error.value() == ENOENT && missing == IfMissing::empty)) return names;
  return system_error("cannot list " + path, error.value());
}

Status sync_folder(const std::string& path) {
  auto folder = File::open(path, O_RDONLY | O_DIRECTORY);
  if (!folder) return folder.error();
  return folder.value().sync(::fsync);
}

Status sync_directory_of(const std::string& path) {
  return sync_folder(std::filesystem::path(path).parent_path());
}

}  // namespace clusterd
