#include "clusterd/backup/files/extract.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <set>
#include <system_error>

#include "clusterd/base/text.h"
#include "clusterd/os/file.h"

namespace clusterd::files {
namespace {

// A damaged file system can contain a directory within itself.
constexpr int kMaxDepth = 128;
constexpr std::uint64_t kMaxListedFailures = 100;

Error local_error() {
  return Error{std::generic_category().message(errno)};
}

Status set_attributes(int fd, const GuestFile& file) {
  const timespec time{static_cast<time_t>(file.modified), 0};
  const std::array<timespec, 2> times{time, time};
  if (::fchmod(fd, file.mode & 0755) != 0 || ::futimens(fd, times.data()) != 0)
    return local_error();
  return ok_status();
}

// Leaves a hole instead of writing zeros.
Status write_sparse(int fd, std::string_view bytes, std::uint64_t offset) {
  if (bytes.find_first_not_of('\0') == std::string_view::npos) return ok_status();
  return write_fully(fd, offset, bytes) ? ok_status() : local_error();
}

struct Extraction {
  GuestFilesystem& filesystem;
  const std::function<void(const Extracted&)>& on_progress;
  Extracted done{};
  std::string path{};                   // of the file that is being created, for messages
  std::set<std::string> directories{};  // the handles of those that were entered

  // Records a failure, so that one file that a guest has prepared does not stop the others.
  void add(int parent, const GuestFile& file, int depth) {
    const std::size_t parent_length = path.size();
    path += "/" + file.name;
    if (const Status created = create(parent, file, depth); created) {
      ++(file.kind == GuestFile::Kind::other ? done.skipped : done.files);
    } else if (++done.failed <= kMaxListedFailures) {
      done.failures.push_back(created.error().in("cannot create " + sanitize_line(path, 1024)));
    }
    path.resize(parent_length);
  }

  Status create(int parent, const GuestFile& file, int depth) {
    if (file.name.empty() || file.name == "." || file.name == ".." ||
        file.name.find_first_of(std::string_view("/\0", 2)) != std::string::npos) {
      return Error{"the file system contains an invalid name"};
    }
    switch (file.kind) {
      case GuestFile::Kind::file:
        return create_file(parent, file);
      case GuestFile::Kind::directory:
        return create_directory(parent, file, depth);
      case GuestFile::Kind::link:
        if (::symlinkat(file.link_target.c_str(), parent, file.name.c_str()) == 0) break;
        return local_error();
      case GuestFile::Kind::other:
        break;
    }
    return ok_status();
  }

  Status create_directory(int parent, const GuestFile& file, int depth) {
    if (depth > kMaxDepth) return Error{"the directories are nested too deeply"};
    // Two links to an ancestor would otherwise double the work at each level.
    if (!file.handle.empty() && !directories.insert(file.handle).second) {
      return Error{"the directory has a second name, or contains itself"};
    }
    if (::mkdirat(parent, file.name.c_str(), 0700) != 0) return local_error();
    const Descriptor directory(
        ::openat(parent, file.name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
    if (!directory) return local_error();
    const auto entries = filesystem.list(file);
    if (!entries) return entries.error();
    for (const GuestFile& entry : entries.value()) {
      add(directory.get(), entry, depth + 1);
    }
    return set_attributes(directory.get(), file);
  }

  Status create_file(int parent, const GuestFile& file) {
    const Descriptor output(
        ::openat(parent, file.name.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!output) return local_error();
    Status filled = fill(output.get(), file);
    if (!filled) ::unlinkat(parent, file.name.c_str(), 0);
    return filled;
  }

  Status fill(int fd, const GuestFile& file) {
    // A parser's last message may follow the data, and is more helpful than a wrong size.
    constexpr std::uint64_t kMessageBytes = 4096;
    std::uint64_t offset = 0;
    const auto wrong_size = [&] {
      return Error{fmt::format("{} bytes were read instead of {}", offset, file.size)};
    };
    const ByteSink sink = [&](std::string_view bytes) -> Status {
      if (offset > file.size && offset - file.size > kMessageBytes) return wrong_size();
      Status written = write_sparse(fd, bytes, offset);
      offset += bytes.size();
      done.bytes += bytes.size();
      on_progress(done);
      return written;
    };
    if (file.size > 0) {
      if (Status read = filesystem.read(file, sink); !read) return read;
    }
    if (offset != file.size) return wrong_size();
    if (::ftruncate(fd, static_cast<off_t>(offset)) != 0) return local_error();
    return set_attributes(fd, file);
  }
};

}  // namespace

Result<Extracted> extract(GuestFilesystem& filesystem, const GuestFile& file,
                          const std::string& directory,
                          const std::function<void(const Extracted&)>& on_progress) {
  const Descriptor parent(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!parent) return local_error().in("cannot open " + directory);
  Extraction extraction{filesystem, on_progress, {}, directory};
  extraction.add(parent.get(), file, 0);
  return extraction.done;
}

}  // namespace clusterd::files
