#include "clusterd/backup/mover/server_directory.h"

#include <fmt/core.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>

#include "clusterd/backup/mover/context.h"
#include "clusterd/base/text.h"

namespace clusterd::mover {
namespace {

constexpr const char* kAcceptedAttribute = "trusted.clusterd.accepted";
constexpr std::size_t kResticIdLength = 64;
constexpr std::size_t kDataFolderLength = 2;
// restic reads each file outside of `data` into memory. Its own are far smaller than this: it ends
// an index file after 50,000 blobs, which take about 8 MiB.
constexpr off_t kMaxMetadataBytes = 128 << 20;

bool is_hex(std::string_view name, std::size_t length) {
  return name.size() == length && name.find_first_not_of("0123456789abcdef") == name.npos;
}

// Returns whether restic has a directory at this path, which is relative to the repository.
bool is_restic_directory(const std::string& folder, const std::string& path) {
  return path == folder ||
         (folder == "data" && is_hex(path.substr(folder.size() + 1), kDataFolderLength));
}

void throw_if_failed(bool failed, const char* action, const std::string& path) {
  if (!failed) return;
  throw std::filesystem::filesystem_error(action, path, {errno, std::generic_category()});
}

// Returns the failure for the first error of the file system in `work`.
template <class Work>
std::optional<Failure> try_files(const Work& work) {
  try {
    work();
    return std::nullopt;
  } catch (const std::filesystem::filesystem_error& error) {
    return Failure{FailureCode::repository_unreachable, sanitize_line(error.what(), 400)};
  }
}

// Calls `visit` with the folder, the relative path and the status of the entry at `path`, and of
// those below it. It enters only restic's own directories, so that neither the depth nor the length
// of a path depends on what a node has created.
template <class Visit>
void visit_entry(const std::string& root, const std::string& folder, const std::string& path,
                 const Visit& visit) {
  helper::repeat_progress();
  const std::string full = root + "/" + path;
  const bool expects_directory = is_restic_directory(folder, path);
  struct stat info {};
  // An administrator may have linked a folder to another disk. A node cannot create links.
  if ((path == folder ? ::stat(full.c_str(), &info) : ::lstat(full.c_str(), &info)) != 0) {
    // A running server removes locks and failed uploads.
    return throw_if_failed(errno != ENOENT, "cannot examine", full);
  }
  visit(folder, path, info);
  if (!expects_directory || !S_ISDIR(info.st_mode)) return;
  for (const auto& entry : std::filesystem::directory_iterator(full)) {
    visit_entry(root, folder, path + "/" + entry.path().filename().string(), visit);
  }
}

template <class Visit>
void for_each_entry(const std::string& root, const Visit& visit) {
  for (const std::string folder : {"data", "index", "keys", "locks", "snapshots"}) {
    visit_entry(root, folder, folder, visit);
  }
}

// Returns whether the process is alive and has `user` as its real user id.
bool is_process_of(const std::filesystem::path& process, uid_t user) {
  std::ifstream status(process / "status");
  for (std::string line; std::getline(status, line);) {
    if (line.starts_with("State:\tZ")) return false;
    if (line.starts_with("Uid:")) return line.starts_with(fmt::format("Uid:\t{}\t", user));
  }
  return false;
}

}  // namespace

Outcome<ServerDirectory> ServerDirectory::open(const std::string& location) {
  struct stat info {};
  if (!location.starts_with('/') || ::stat(location.c_str(), &info) != 0 ||
      !S_ISDIR(info.st_mode)) {
    return Failure{FailureCode::repository_missing, "the location is not a directory of this host"};
  }
  if (info.st_uid == 0) {
    return Failure{FailureCode::internal,
                   "the directory belongs to root, so it is unknown whether its REST server is "
                   "stopped; give it to a user that runs nothing but that server"};
  }
  ServerDirectory directory;
  directory.root_ = location;
  directory.owner_ = info.st_uid;
  directory.group_ = info.st_gid;
  return directory;
}

std::optional<Failure> ServerDirectory::check_server_stopped() const {
  std::string process;
  const auto failure = try_files([&] {
    for (const auto& entry : std::filesystem::directory_iterator("/proc")) {
      if (is_process_of(entry, owner_)) process = entry.path().filename();
    }
  });
  if (failure || process.empty()) return failure;
  return Failure{FailureCode::repository_locked,
                 fmt::format("process {} runs as the owner of the directory; stop the REST server "
                             "first, so that no node can add files meanwhile",
                             process)};
}

Outcome<std::vector<ServerFile>> ServerDirectory::list() const {
  std::vector<ServerFile> files;
  const auto add = [&](const std::string& folder, const std::string& path,
                       const struct stat& info) {
    ServerFile file{folder, path, info.st_mtim.tv_sec * 1000 + info.st_mtim.tv_nsec / 1'000'000};
    const std::string id = lower_ascii(path.substr(path.rfind('/') + 1));
    const bool is_data = folder == "data";
    if (is_restic_directory(folder, path)) {
      if (S_ISDIR(info.st_mode)) return;
      file.misplaced = true;
    } else if (!S_ISREG(info.st_mode)) {
      file.misplaced = true;
    } else if (!is_hex(id, kResticIdLength)) {
      return;  // restic ignores it, and it may be an upload in progress
    } else if (is_data) {
      if (path == folder + "/" + id.substr(0, kDataFolderLength) + "/" + id) return;
      file.misplaced = true;
    } else {
      file.misplaced = path != folder + "/" + id || info.st_size > kMaxMetadataBytes;
    }
    file.accepted = ::lgetxattr((root_ + "/" + path).c_str(), kAcceptedAttribute, nullptr, 0) >= 0;
    files.push_back(std::move(file));
  };
  if (auto failure = try_files([&] { for_each_entry(root_, add); })) return *failure;
  std::ranges::stable_sort(files, {}, &ServerFile::arrived_ms);
  return files;
}

std::optional<Failure> ServerDirectory::accept(const std::string& path) const {
  return try_files([&] {
    const std::string file = root_ + "/" + path;
    const bool marked = ::lsetxattr(file.c_str(), kAcceptedAttribute, "1", 1, 0) == 0;
    throw_if_failed(!marked && errno != ENOTSUP, "cannot set an extended attribute", file);
  });
}

std::optional<Failure> ServerDirectory::restore_ownership() const {
  return try_files([&] {
    for_each_entry(
        root_, [&](const std::string&, const std::string& path, const struct stat& info) {
          const std::string full = root_ + "/" + path;
          throw_if_failed(info.st_uid == 0 && ::lchown(full.c_str(), owner_, group_) != 0,
                          "cannot change the owner", full);
        });
  });
}

std::optional<Failure> ServerDirectory::move_aside(const std::string& path,
                                                   std::string& directory) const {
  return try_files([&] {
    helper::repeat_progress();
    if (directory.empty()) {
      std::string created = root_ + "/quarantine-XXXXXX";
      throw_if_failed(::mkdtemp(created.data()) == nullptr, "cannot create", created);
      directory = created;
    }
    const std::filesystem::path to = directory + "/" + path;
    std::filesystem::create_directories(to.parent_path());
    std::filesystem::rename(root_ + "/" + path, to);
  });
}

Outcome<std::string> ServerDirectory::view_with(const std::vector<ServerFile>& indexes) const {
  const std::filesystem::path view = std::string(kPrivateDirectory) + "/view";
  const auto failure = try_files([&] {
    std::filesystem::remove_all(view);
    for (const char* name : {"index", "locks", "snapshots"}) {
      std::filesystem::create_directories(view / name);
    }
    for (const char* name : {"config", "data", "keys"}) {
      std::filesystem::create_symlink(root_ + "/" + name, view / name);
    }
    for (const ServerFile& index : indexes) {
      std::filesystem::create_symlink(root_ + "/" + index.path, view / index.path);
    }
  });
  if (failure) return *failure;
  return view.string();
}

}  // namespace clusterd::mover
