// DaemonKiller ends a libvirt daemon that hangs, so that the service manager starts a new one. The
// units of libvirtd and virtqemud have Restart=on-failure and KillMode=process, so the guests keep
// running. `systemctl restart` would first wait 90 s for the daemon to handle SIGTERM.
//
// The evidence of a hang is that the daemon has stopped replying to keepalive messages. Its main
// loop sends those replies, so busy workers, a hung QEMU monitor and the limit of clients do not
// delay them.
#pragma once

#include <sys/types.h>

#include <mutex>
#include <optional>
#include <string>
#include <utility>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/os/process_handle.h"

namespace clusterd::libvirt {

// Any thread may call the methods.
class DaemonKiller {
 public:
  // `run` is the folder with libvirt's pid files.
  explicit DaemonKiller(std::string run = "/run") : run_(std::move(run)) {}

  // Records that the daemon responds, and identifies its process. No other process is signalled.
  void on_connected();
  void on_keepalive_expired();
  // Kills the daemon if its keepalive has expired, unless the back-off since the last kill still
  // lasts. Returns its pid, or nullopt if it did nothing. Fails, once for each hang, if the process
  // could not be identified or signalled.
  [[nodiscard]] Result<std::optional<pid_t>> kill_if_hung(Instant now);
  // Kills the daemon without those conditions. Fails if it could not be identified or signalled.
  [[nodiscard]] Status kill();
  // Returns the daemon that last responded, or nullopt if it could not be identified.
  [[nodiscard]] std::optional<pid_t> pid();

 private:
  [[nodiscard]] Result<ProcessHandle> find_process() const;

  const std::string run_;
  std::mutex mutex_;
  Result<ProcessHandle> process_ = Error{"libvirt has never responded"};
  bool hung_ = false;
  std::optional<Instant> last_kill_;
  Duration backoff_{0};
};

}  // namespace clusterd::libvirt
