#include "clusterd/backup/mover/context.h"

#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <system_error>

namespace clusterd::mover {

bool cancelled() {
  helper::repeat_progress();
  return helper::cancelled();
}

Failure source_failure(const Error& error) {
  return {cancelled() ? FailureCode::cancelled : FailureCode::source_failed, error.message};
}

void send_reply(const Reply& reply) {
  helper::send_result(encode_reply(reply));
}

std::optional<Failure> enter_private_namespace() {
  // As a slave, the namespace still receives the host's mounts, such as those of an automounter.
  if ((::mkdir(kPrivateDirectory, 0700) == 0 || errno == EEXIST) && ::unshare(CLONE_NEWNS) == 0 &&
      ::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) == 0 &&
      ::mount("tmpfs", kPrivateDirectory, "tmpfs", MS_NOSUID | MS_NODEV, "mode=0700") == 0) {
    return std::nullopt;
  }
  return Failure{FailureCode::internal,
                 "clusterd-mover cannot create a mount namespace, for which it must run as root: " +
                     std::generic_category().message(errno)};
}

}  // namespace clusterd::mover
