// Serves the disks of a restore point over NBD, with one nbdkit for each disk.
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <chrono>
#include <fstream>
#include <vector>

#include "clusterd/backup/mover/context.h"
#include "clusterd/backup/mover/jobs.h"
#include "clusterd/backup/mover/mounted_point.h"
#include "clusterd/base/text.h"
#include "clusterd/os/helper/sandbox.h"

namespace clusterd::mover {
namespace {

constexpr Duration kNbdkitStartTimeout{30'000};
constexpr Duration kNbdkitStartPoll{5};
constexpr Duration kServePoll{100};
constexpr std::size_t kNbdkitMessageLimit = 512;

struct ServedDisk {
  std::string socket;
  std::string pid_file;  // nbdkit writes it when it accepts connections
  ChildProcess nbdkit;
  std::string messages{};

  [[nodiscard]] std::optional<Failure> check() {
    const auto ended = nbdkit.wait(Duration(1), [&](std::string_view bytes) {
      if (messages.size() < kNbdkitMessageLimit) messages += bytes;
    });
    if (!ended) return std::nullopt;
    return Failure{FailureCode::internal,
                   "nbdkit has ended: " + sanitize_text(messages, kNbdkitMessageLimit)};
  }
};

Outcome<ServedDisk> start_nbdkit(const MountedPoint& point, const ManifestDisk& disk,
                                 const Serve& request) {
  const std::string socket = served_socket(request.directory, disk.target);
  const std::string pid_file = std::string(kPrivateDirectory) + "/" + disk.target + ".pid";
  const std::string map_file = std::string(kPrivateDirectory) + "/" + disk.target + ".map";
  std::string map;
  for (const Stamp stamp : disk.stamps) map += stamp == kZeroSegment ? '0' : '1';
  if (!(std::ofstream(map_file) << map << std::flush)) {
    return Failure{FailureCode::internal, "cannot write " + map_file};
  }
  ::unlink(socket.c_str());  // a killed server has left it
  auto started = spawn_bound(
      {.command = {"nbdkit", "--foreground", "--readonly", "--unix", socket, "--pidfile", pid_file,
                   "--filter=limit", helper::sibling_library("nbdkit-clusterd-plugin.so"),
                   request.exclusive ? "limit=1" : "limit=0", "root=" + point.root(),
                   "target=" + disk.target, "size=" + std::to_string(disk.size),
                   "segment-size=" + std::to_string(disk.segment_size), "map=" + map_file}});
  if (auto* failure = std::get_if<Failure>(&started)) return std::move(*failure);
  return ServedDisk{socket, pid_file, std::move(std::get<ChildProcess>(started))};
}

std::optional<Failure> await_nbdkit(MountedPoint& point, ServedDisk& disk, uid_t owner) {
  const auto deadline = std::chrono::steady_clock::now() + kNbdkitStartTimeout;
  while (::access(disk.pid_file.c_str(), F_OK) != 0) {
    if (auto failure = disk.check()) return failure;
    if (auto failure = point.supervise(kNbdkitStartPoll)) return failure;
    if (std::chrono::steady_clock::now() > deadline) {
      return Failure{FailureCode::internal, "nbdkit has not started"};
    }
  }
  if (::chmod(disk.socket.c_str(), 0600) != 0 ||
      ::chown(disk.socket.c_str(), owner, static_cast<gid_t>(-1)) != 0) {
    return Failure{FailureCode::internal, "cannot set the owner of " + disk.socket};
  }
  return std::nullopt;
}

bool is_unlinked(const Descriptor& file) {
  struct stat status {};
  return ::fstat(file.get(), &status) != 0 || status.st_nlink == 0;
}

}  // namespace

Reply perform(const Restic& restic, const Serve& request) {
  Descriptor lease;
  if (!request.lease_file.empty()) {
    lease.reset(::open(request.lease_file.c_str(), O_RDONLY | O_CLOEXEC));
    // The caller briefly takes the lock to see whether a server has it, so this one waits.
    if (!lease || ::flock(lease.get(), LOCK_EX) != 0 || is_unlinked(lease)) {
      return Failure{FailureCode::cancelled, "the restore point is no longer needed"};
    }
    // A production guest depends on this server, so it is not the OOM killer's first choice.
    std::ofstream("/proc/self/oom_score_adj") << "0\n";
  }
  auto opened = MountedPoint::open(restic, request.vm, request.point);
  if (auto* failure = std::get_if<Failure>(&opened)) return std::move(*failure);
  MountedPoint& point = std::get<MountedPoint>(opened);
  std::vector<ServedDisk> disks;
  for (const ManifestDisk& disk : point.content().manifest.disks) {
    auto started = start_nbdkit(point, disk, request);
    if (auto* failure = std::get_if<Failure>(&started)) return std::move(*failure);
    disks.push_back(std::move(std::get<ServedDisk>(started)));
  }
  for (ServedDisk& disk : disks) {
    if (auto failure = await_nbdkit(point, disk, request.owner)) return std::move(*failure);
  }
  send_reply(point.content());
  while (!lease || !is_unlinked(lease)) {
    if (auto failure = point.supervise(kServePoll)) return std::move(*failure);
    for (ServedDisk& disk : disks) {
      if (auto failure = disk.check()) return std::move(*failure);
    }
  }
  return Done{};
}

}  // namespace clusterd::mover
