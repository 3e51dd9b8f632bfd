#include "resource-agents/backup/mover/server_directory.h"

#include <fmt/core.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <set>

#include "clusterd/base/text.h"
#include "resource-agents/backup/mover/context.h"

namespace clusterd::mover {
namespace {

constexpr const char* kAcceptedAttribute = "trusted.clusterd.accepted";
constexpr std::size_t kResticIdLength = 64;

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

// Calls `visit` with the folder, the path and the status of each entry in restic's folders.
template <class Visit>
void for_each_entry(const std::string& root, const Visit& visit) {
  for (const std::string folder : {"data", "index", "keys", "locks", "snapshots"}) {
    const std::string top = root + "/" + folder;
    if (!std::filesystem::exists(top)) continue;
    for (const auto& entry : std::filesystem::recursive_directory_iterator(top)) {
      helper::repeat_progress();
      struct stat info {};
      // A running server removes locks and failed uploads.
      const bool exists = ::lstat(entry.path().c_str(), &info) == 0;
      throw_if_failed(!exists && errno != ENOENT, "cannot examine", entry.path());
      if (exists) visit(folder, entry.path(), info);
    }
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
  const auto add = [&](const std::string& folder, const std::filesystem::path& path,
                       const struct stat& info) {
    const std::string id = lower_ascii(path.filename().string());
    if (id.size() != kResticIdLength || id.find_first_not_of("0123456789abcdef") != id.npos) return;
    const bool is_data = folder == "data";
    ServerFile file{folder, path.lexically_relative(root_),
                    info.st_mtim.tv_sec * 1000 + info.st_mtim.tv_nsec / 1'000'000};
    file.misplaced = !S_ISREG(info.st_mode) ||
                     file.path != folder + "/" + (is_data ? id.substr(0, 2) + "/" : "") + id;
    if (is_data && !file.misplaced) return;
    file.accepted = ::lgetxattr(path.c_str(), kAcceptedAttribute, nullptr, 0) >= 0;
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
        root_, [&](const std::string&, const std::filesystem::path& path, const struct stat& info) {
          throw_if_failed(info.st_uid == 0 && ::lchown(path.c_str(), owner_, group_) != 0,
                          "cannot change the owner", path);
        });
  });
}

std::optional<Failure> ServerDirectory::move_aside(const std::vector<std::string>& paths,
                                                   std::string& directory) const {
  return try_files([&] {
    if (directory.empty() && !paths.empty()) {
      directory = root_ + "/quarantine-XXXXXX";
      throw_if_failed(::mkdtemp(directory.data()) == nullptr, "cannot create", directory);
    }
    for (const std::string& path : std::set(paths.begin(), paths.end())) {
      const std::filesystem::path from = root_ + "/" + path;
      const std::filesystem::path to = directory + "/" + path;
      if (!std::filesystem::exists(from)) continue;  // it was in a misplaced directory
      std::filesystem::create_directories(to.parent_path());
      std::filesystem::rename(from, to);
    }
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
