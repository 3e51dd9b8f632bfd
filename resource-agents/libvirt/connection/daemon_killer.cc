#include "resource-agents/libvirt/connection/daemon_killer.h"

#include <fcntl.h>

#include <algorithm>

#include "clusterd/os/file.h"

namespace clusterd::libvirt {
namespace {

// Returns the process that has locked the file, or 0.
pid_t pid_file_owner(const Descriptor& file) {
  struct flock lock {};
  lock.l_type = F_WRLCK;
  lock.l_whence = SEEK_SET;
  const bool locked = ::fcntl(file.get(), F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
  return locked ? std::max(lock.l_pid, 0) : 0;
}

}  // namespace

// The daemon locks its pid file for as long as it runs. The content of the file may be outdated,
// and the peer of the socket is systemd if that has created the socket.
Result<ProcessHandle> DaemonKiller::find_process() const {
  for (const char* name : {"/virtqemud.pid", "/libvirtd.pid"}) {
    const std::string path = run_ + name;
    const Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NOFOLLOW));
    if (!file && errno != ENOENT) return system_error("cannot open " + path, errno);
    const pid_t pid = file ? pid_file_owner(file) : 0;
    if (pid == 0) continue;
    Result<ProcessHandle> process = ProcessHandle::open(pid);
    // The pid may have been reused before it was opened.
    if (!process || pid_file_owner(file) == pid) return process;
  }
  return Error{"no process has locked virtqemud.pid or libvirtd.pid in " + run_};
}

void DaemonKiller::on_connected() {
  const std::lock_guard lock(mutex_);
  process_ = find_process();
  hung_ = false;
}

void DaemonKiller::on_keepalive_expired() {
  const std::lock_guard lock(mutex_);
  hung_ = true;
}

Result<std::optional<pid_t>> DaemonKiller::kill_if_hung(Instant now) {
  static constexpr Duration kFirstBackoff{60'000};
  static constexpr Duration kMaxBackoff{3'600'000};
  const std::lock_guard lock(mutex_);
  if (!hung_ || (last_kill_ && now - *last_kill_ < backoff_)) return std::optional<pid_t>();
  hung_ = false;
  if (!process_) return process_.error();
  const Result<bool> killed = process_.value().kill();
  if (!killed) return killed.error();
  if (!killed.value()) return std::optional<pid_t>();  // it has ended in the meantime
  const bool recurs = last_kill_ && now - *last_kill_ < backoff_ + kMaxBackoff;
  backoff_ = recurs ? std::min(backoff_ * 2, kMaxBackoff) : kFirstBackoff;
  last_kill_ = now;
  return std::optional(process_.value().pid());
}

Status DaemonKiller::kill() {
  const std::lock_guard lock(mutex_);
  if (!process_) return process_.error();
  const Result<bool> killed = process_.value().kill();
  return killed ? ok_status() : killed.error();
}

std::optional<pid_t> DaemonKiller::pid() {
  const std::lock_guard lock(mutex_);
  return process_ ? std::optional(process_.value().pid()) : std::nullopt;
}

}  // namespace clusterd::libvirt
