// The requests that measure a repository, and check that this host can use it.
#include <fmt/core.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <fstream>
#include <system_error>

#include "clusterd/backup/mover/jobs.h"
#include "clusterd/base/digest.h"
#include "clusterd/os/mounts.h"

namespace clusterd::mover {
namespace {

// Returns a text that changes whenever the file is written or replaced.
std::string file_version(const std::string& path) {
  struct stat status {};
  if (::stat(path.c_str(), &status) != 0) return "none\n";
  return fmt::format("{} {} {} {}.{}\n", status.st_dev, status.st_ino, status.st_size,
                     status.st_ctim.tv_sec, status.st_ctim.tv_nsec);
}

std::optional<Failure> examine_directory(const std::string& location, AccessChecked& reply) {
  struct stat config {};
  struct statvfs space {};
  // Every job but a restore writes a lock. restic creates that folder if it is missing.
  if (::stat((location + "/config").c_str(), &config) != 0 ||
      ::statvfs(location.c_str(), &space) != 0 ||
      (::access((location + "/locks").c_str(), W_OK) != 0 && errno != ENOENT)) {
    if (errno != ENOENT && errno != ENOTDIR) {
      return Failure{FailureCode::repository_unreachable,
                     location + ": " + std::generic_category().message(errno)};
    }
    const Status mounted = check_mounted(location);
    return Failure{FailureCode::repository_missing,
                   mounted ? location +
                                 " has no repository; mount its file system, or create a "
                                 "new repository with \"clusterctl backup init\""
                           : mounted.error().message};
  }
  reply.free_bytes = std::uint64_t{space.f_bavail} * space.f_frsize;
  reply.total_bytes = std::uint64_t{space.f_blocks} * space.f_frsize;
  std::ifstream mountinfo("/proc/self/mountinfo");
  const auto beside = file_systems_beside(config.st_dev, mountinfo);
  reply.file_systems.assign(beside.begin(), beside.end());
  return std::nullopt;
}

}  // namespace

Reply perform(const Restic& restic, const CheckAccess& request) {
  const Repository& repository = restic.repository();
  AccessChecked reply;
  std::string inputs = file_version(repository.password_file) + file_version(repository.ca_file);
  for (const auto& [variable, path] : repository.secret_files) inputs += file_version(path);
  if (const std::string& location = repository.location; location.starts_with('/')) {
    if (auto failure = examine_directory(location, reply)) return *failure;
    inputs += file_version(location + "/config") + file_version(location + "/keys");
  }
  reply.inputs = digest_of(inputs).value;
  if (reply.inputs == request.known_inputs) return reply;
  const auto opened = restic.run({.arguments = {"cat", "config", "--no-lock"}});
  if (const auto* failed = std::get_if<Failure>(&opened)) {
    if (failed->code != FailureCode::wrong_password) return *failed;
    reply.wrong_password = failed->message;
  }
  return reply;
}

Reply perform(const Restic& restic, const CountBlobs&) {
  BlobCount reply;
  const auto listed = restic.run({.arguments = {"list", "blobs", "--no-lock"},
                                  .on_line = [&](std::string_view) { ++reply.blobs; }});
  if (const auto* failed = std::get_if<Failure>(&listed)) return *failed;
  return reply;
}

}  // namespace clusterd::mover
