#include "clusterd/os/safe_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <climits>
#include <deque>
#include <filesystem>
#include <system_error>
#include <utility>

#include "clusterd/os/descriptor.h"
#include "clusterd/os/file.h"
#include "clusterd/os/storage_user.h"

namespace clusterd {
namespace {

Error failed(const char* action, const std::string& path) {
  const std::string cause = std::generic_category().message(errno);
  return {std::string("cannot ") + action + " " + path + ": " + cause};
}

// The last component of a path, after all links were resolved.
struct Entry {
  Descriptor directory;  // empty if a parent is missing
  std::string name;
  Descriptor file;  // opened with O_PATH; empty if the entry is missing
  struct stat status {};
};

// Opens the object behind an O_PATH descriptor for reading.
Descriptor reopen(const Descriptor& located) {
  const std::string self = "/proc/self/fd/" + std::to_string(located.get());
  return Descriptor(::open(self.c_str(), O_RDONLY | O_CLOEXEC));
}

// Makes the creation, replacement or removal of `entry` durable.
Status sync_parent(const Entry& entry, const std::string& path) {
  const Descriptor directory = reopen(entry.directory);
  return directory && ::fsync(directory.get()) == 0 ? ok_status() : failed("sync", path);
}

// Opens each component relative to the previous one, so that none can be replaced after its check.
// Creates missing components as directories if `create` is set.
Result<Entry> resolve(const std::string& path, std::optional<mode_t> create = std::nullopt) {
  constexpr int kMaxLinks = 16;
  constexpr int kFlags = O_PATH | O_NOFOLLOW | O_CLOEXEC;
  if (!path.starts_with('/')) return Error{"the path " + path + " is not absolute"};
  const std::filesystem::path whole(path);
  std::deque<std::filesystem::path> rest(whole.begin(), whole.end());
  Entry entry;
  for (int links = 0; !rest.empty();) {
    entry.name = rest.front();  // "/" makes openat() ignore the directory
    rest.pop_front();
    if (entry.name.empty()) entry.name = ".";
    const int parent = entry.directory ? entry.directory.get() : AT_FDCWD;
    entry.file.reset(::openat(parent, entry.name.c_str(), kFlags));
    if (!entry.file && errno == ENOENT && create) {
      const bool made = ::mkdirat(parent, entry.name.c_str(), *create) == 0;
      if (!made && errno != EEXIST) return failed("create", path);
      if (const Status synced = sync_parent(entry, path); !synced) return synced.error();
      entry.file.reset(::openat(parent, entry.name.c_str(), kFlags));
    }
    if (!entry.file) {
      if (errno != ENOENT) return failed("open", path);
      if (!rest.empty()) entry.directory.reset();
      break;
    }
    if (::fstat(entry.file.get(), &entry.status) != 0) return failed("examine", path);
    if (!S_ISLNK(entry.status.st_mode)) {
      if (!rest.empty()) entry.directory = std::move(entry.file);
      continue;
    }
    if (entry.status.st_uid != 0 && entry.status.st_uid != ::geteuid()) {
      return Error{path + " leads through a symbolic link that does not belong to root"};
    }
    std::string target(PATH_MAX, '\0');
    const ssize_t length = ::readlinkat(entry.file.get(), "", target.data(), target.size());
    if (length < 0) return failed("resolve", path);
    if (++links > kMaxLinks) return Error{path + " leads through too many symbolic links"};
    const std::filesystem::path next(target.substr(0, static_cast<std::size_t>(length)));
    rest.insert(rest.begin(), next.begin(), next.end());
  }
  return Result<Entry>(std::move(entry));
}

Result<FileContent> read_once(const Descriptor& file, const std::string& path) {
  struct stat status {};
  if (::fstat(file.get(), &status) != 0) return failed("examine", path);
  const auto size = static_cast<std::size_t>(status.st_size);
  if (size > kMaxStableFile) return Error{path + " is too large"};
  FileContent content{std::string(size, '\0'),
                      status.st_mtim.tv_sec * 1'000'000'000LL + status.st_mtim.tv_nsec,
                      status.st_uid};
  for (std::size_t done = 0; done < size;) {
    const ssize_t got =
        ::pread(file.get(), content.bytes.data() + done, size - done, static_cast<off_t>(done));
    if (got < 0) return failed("read", path);
    if (got == 0) return Error{path + " was truncated while it was read"};
    done += static_cast<std::size_t>(got);
  }
  return content;
}

}  // namespace

Result<std::optional<FileContent>> read_stable(const std::string& path) {
  constexpr int kAttempts = 8;
  using Stable = std::optional<FileContent>;
  const ActingAs acting(stand_in_for_root(path));
  const auto entry = resolve(path);
  if (!entry) return entry.error();
  if (!entry.value().file) return Stable();
  if (!S_ISREG(entry.value().status.st_mode)) return Error{path + " is not a regular file"};
  const Descriptor file = reopen(entry.value().file);
  if (!file) return failed("open", path);
  // QEMU writes in place, and modification times are too coarse to reveal a concurrent write.
  auto previous = read_once(file, path);
  for (int attempt = 0; previous && attempt < kAttempts; ++attempt) {
    auto current = read_once(file, path);
    if (current && current.value().bytes == previous.value().bytes) {
      // After a power loss, the local file must not be older than the replicated one.
      if (::fsync(file.get()) != 0) return failed("sync", path);
      return current.value().bytes.empty() ? Stable() : Stable(std::move(previous).value());
    }
    previous = std::move(current);
  }
  return previous ? Error{path + " changed during every attempt to read it"} : previous.error();
}

Status replace_file(const std::string& path, std::string_view bytes) {
  const ActingAs acting(stand_in_for_root(path));
  const auto found = resolve(path);
  if (!found) return found.error();
  const Entry& entry = found.value();
  if (!entry.directory) return Error{"the directory of " + path + " does not exist"};
  const int directory = entry.directory.get();
  struct stat owner = entry.status;
  if (!entry.file && ::fstat(directory, &owner) != 0) return failed("examine", path);
  const std::string temporary = entry.name + ".clusterd-new";
  if (::unlinkat(directory, temporary.c_str(), 0) != 0 && errno != ENOENT) {
    return failed("replace", path);
  }
  const Descriptor file(
      ::openat(directory, temporary.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (!file) return failed("create", path);
  // An NFS server may forbid the change. libvirt sets the owner again when it starts the domain.
  if (::fchown(file.get(), owner.st_uid, owner.st_gid) != 0 && errno != EPERM) {
    return failed("set the owner of", path);
  }
  if (!write_fully(file.get(), 0, bytes)) return failed("write", path);
  if (::fsync(file.get()) != 0) return failed("sync", path);
  if (::renameat(directory, temporary.c_str(), directory, entry.name.c_str()) != 0) {
    return failed("replace", path);
  }
  return sync_parent(entry, path);
}

Status make_directories(const std::string& path, mode_t mode) {
  const ActingAs acting(stand_in_for_root(path));
  const auto entry = resolve(path, mode);
  return entry ? ok_status() : entry.error();
}

Status remove_file(const std::string& path) {
  const ActingAs acting(stand_in_for_root(path));
  const auto found = resolve(path);
  if (!found) return found.error();
  const Entry& entry = found.value();
  if (!entry.file) return ok_status();
  if (::unlinkat(entry.directory.get(), entry.name.c_str(), 0) != 0) return failed("remove", path);
  return sync_parent(entry, path);
}

}  // namespace clusterd
