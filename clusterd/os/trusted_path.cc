#include "clusterd/os/trusted_path.h"

#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <deque>
#include <filesystem>
#include <fstream>
#include <functional>
#include <string_view>

namespace clusterd {
namespace {

namespace fs = std::filesystem;
using PathCause = UntrustedPath::Cause;

constexpr int kMaxLinks = 40;              // Linux follows no more (path_resolution(7))
constexpr std::size_t kShebangSize = 256;  // Linux reads no more (execve(2))

std::vector<std::string> split(const std::string& text, const char* separators) {
  std::vector<std::string> parts;
  for (auto begin = text.find_first_not_of(separators); begin != text.npos;) {
    const auto end = text.find_first_of(separators, begin);
    parts.push_back(text.substr(begin, end - begin));
    begin = text.find_first_not_of(separators, end);
  }
  return parts;
}

// Returns true if users other than the owner can write. With an access control list the group bits
// are its mask, so they cover named users too.
bool is_shared(const struct stat& info) {
  return !S_ISLNK(info.st_mode) && (info.st_mode & (S_IWGRP | S_IWOTH)) != 0;
}

// Returns true unless only this host can write to the file system. FUSE includes GlusterFS.
bool is_on_shared_file_system(const fs::path& path) {
  // The last five are SMB, SMB2, GFS2, Lustre and GPFS.
  static constexpr std::uint32_t kTypes[] = {
      NFS_SUPER_MAGIC, CEPH_SUPER_MAGIC, FUSE_SUPER_MAGIC, OCFS2_SUPER_MAGIC, V9FS_MAGIC,
      0xff534d42,      0xfe534d42,       0x01161970,       0x0bd00bd0,        0x47504653};
  struct statfs system {};
  return ::statfs(path.c_str(), &system) != 0 ||
         std::ranges::count(kTypes, static_cast<std::uint32_t>(system.f_type)) != 0;
}

struct PathWalk {
  fs::path reached = "/";  // the last component that was examined; no link leads to it
  std::deque<fs::path> rest;
  std::optional<UntrustedPath> violation;
};

// Resolves `path` up to the first violation of check_path(), or until `ends` returns true.
PathWalk walk_path(const std::string& path, uid_t user,
                   const std::function<bool(const fs::path&, const struct stat&)>& ends) {
  const fs::path whole(path);
  PathWalk walk{.rest = {whole.begin(), whole.end()}};
  const auto violated = [&](PathCause cause) {
    walk.violation = UntrustedPath{path, walk.reached, cause};
    return walk;
  };
  fs::path directory = "/";  // never contains a symbolic link
  bool in_shared_directory = false;
  for (int links = 0; !walk.rest.empty() && links <= kMaxLinks;) {
    const fs::path& here = walk.reached = (directory / walk.rest.front()).lexically_normal();
    walk.rest.pop_front();
    struct stat info {};
    if (::lstat(here.c_str(), &info) != 0) {
      return errno == ENOENT && in_shared_directory ? violated(PathCause::creatable) : walk;
    }
    if (ends(here, info)) break;
    if (info.st_uid != 0 && info.st_uid != user) return violated(PathCause::owner);
    const bool sticky = S_ISDIR(info.st_mode) && (info.st_mode & S_ISVTX) != 0;
    // writing to a device such as /dev/null is harmless
    const bool has_content = !S_ISCHR(info.st_mode);
    if (is_shared(info) && !sticky && has_content) return violated(PathCause::writable);
    if (S_ISLNK(info.st_mode)) {
      std::error_code error;
      const fs::path target = fs::read_symlink(here, error);
      if (error) break;
      walk.rest.insert(walk.rest.begin(), target.begin(), target.end());
      ++links;
    } else {
      directory = here;
      in_shared_directory = is_shared(info);
    }
  }
  return walk;
}

// Returns true for programs that run the file named in their arguments.
bool runs_argument(const std::string& program) {
  // A detached worker may run this while the process exits, so the table has no destructor.
  static constexpr std::string_view kNames[] = {
      "ash",  "bash",  "dash", "env", "exec",   "sudo", "expect", "ksh",   "lua",     "nice",
      "node", "nohup", "perl", "php", "python", "ruby", "sh",     "tclsh", "timeout", "zsh"};
  const std::string name = fs::path(program).filename();
  return std::ranges::count(kNames, name.substr(0, name.find_last_not_of("0123456789.") + 1)) != 0;
}

// Returns the words of the "#!" line, or none if the file is not a readable script.
std::vector<std::string> interpreter_of(const std::string& program) {
  std::error_code error;
  if (!fs::is_regular_file(program, error)) return {};
  std::array<char, kShebangSize + 1> line{};
  std::ifstream(program).get(line.data(), line.size());
  const std::string text = line.data();
  return text.starts_with("#!") ? command_words(text.substr(2)) : std::vector<std::string>();
}

// Returns the program of `command` and the files that it will run. Words that are not absolute
// paths are skipped, because they are options or are searched in PATH.
std::vector<std::string> programs_of(const std::vector<std::string>& command) {
  std::vector<std::string> programs;
  for (std::size_t i = 0; i < command.size(); ++i) {
    const std::string& word = command[i];
    if (i > 0 && command[i - 1].starts_with('-') && command[i - 1].ends_with('c')) {
      // This is the command line of `sh -c`.
      for (const std::string& simple_command : split(word, ";&|\n")) {
        const std::vector<std::string> more = programs_of(command_words(simple_command));
        programs.insert(programs.end(), more.begin(), more.end());
      }
      break;
    }
    // A child process starts in the root directory, so a relative program is below it.
    const bool is_path = i == 0 ? word.find('/') != word.npos : word.starts_with('/');
    if (is_path) programs.push_back(word);
    if ((i == 0 || is_path) && !runs_argument(word)) break;
  }
  return programs;
}

}  // namespace

std::string UntrustedPath::message() const {
  const std::string subject =
      component == path ? path : path + " depends on " + component + ", which";
  switch (cause) {
    case PathCause::owner:
      return subject + " is not owned by root: run `chown -h root " + component + "`";
    case PathCause::writable:
      return subject + " is writable by users other than root: run `chmod go-w " + component + "`";
    case PathCause::creatable:
      break;
  }
  return subject + " does not exist and can be created by any user: use another directory";
}

std::optional<UntrustedPath> check_path(const std::string& path, uid_t user) {
  return walk_path(path, user, [](const fs::path&, const struct stat&) { return false; }).violation;
}

ResolvedPath resolve_trusted_links(const std::string& path) {
  struct stat root {};
  const bool has_root = ::stat("/", &root) == 0;
  ResolvedPath resolved;
  // The server of the root file system controls this host anyway.
  const auto is_foreign = [&](const fs::path& here, const struct stat& info) {
    if (!S_ISDIR(info.st_mode) || (has_root && info.st_dev == root.st_dev)) return false;
    if (is_on_shared_file_system(here)) resolved.shared_device = info.st_dev;
    return resolved.shared_device.has_value();
  };
  const PathWalk walk = walk_path(path, 0, is_foreign);
  fs::path whole = walk.reached;
  for (const fs::path& component : walk.rest) whole /= component;
  resolved.path = whole.lexically_normal();
  return resolved;
}

std::optional<UntrustedPath> check_shared_path(const std::string& path) {
  constexpr uid_t kSquashedRoot = 65534;
  struct statfs system {};
  const bool is_nfs = ::statfs(path.c_str(), &system) == 0 && system.f_type == NFS_SUPER_MAGIC;
  return check_path(path, is_nfs ? kSquashedRoot : ::geteuid());
}

std::optional<UntrustedPath> check_command(const std::vector<std::string>& command, uid_t user) {
  for (const std::string& program : programs_of(command)) {
    if (auto untrusted = check_path(program, user)) return untrusted;
    for (const std::string& interpreter : programs_of(interpreter_of(program))) {
      if (auto untrusted = check_path(interpreter, user)) return untrusted;
    }
  }
  return std::nullopt;
}

std::vector<std::string> command_words(const std::string& line) {
  return split(line, " \t\r\n\"'");
}

}  // namespace clusterd
