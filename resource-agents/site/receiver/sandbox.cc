#include "resource-agents/site/receiver/sandbox.h"

#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <string>

#include "resource-agents/site/channel/channel.h"

namespace clusterd::site {
namespace {

constexpr unsigned kFallbackId = 65534;  // the user nobody, and its group

Error sandbox_error(const std::string& step) {
  return {"cannot " + step + ": " + std::strerror(errno)};
}

// No file can be created in a directory that has been removed.
bool enter_empty_root() {
  std::string name = "receiver-XXXXXX";
  return ::mkdtemp(name.data()) != nullptr && ::chdir(name.c_str()) == 0 &&
         ::rmdir(("../" + name).c_str()) == 0 && ::chroot(".") == 0;
}

}  // namespace

Status enter_sandbox() {
  const passwd* user = ::getpwnam(kReceiverUser);
  const uid_t uid = user != nullptr ? user->pw_uid : kFallbackId;
  const gid_t gid = user != nullptr ? user->pw_gid : kFallbackId;
  if (uid == 0 || gid == 0) return Error{std::string(kReceiverUser) + " must not be root"};
  // The daemon is favoured by the scheduler and spared by the OOM killer. Its child must not be.
  if (!(std::ofstream("/proc/self/oom_score_adj") << 500 << std::flush) ||
      ::setpriority(PRIO_PROCESS, 0, 0) != 0) {
    return sandbox_error("lower the priority");
  }
  // The listening socket stays in the host's network.
  if (::unshare(CLONE_NEWNET) != 0) return sandbox_error("create a network namespace");
  if (!enter_empty_root()) return sandbox_error("change the root directory");
  if (::setgroups(0, nullptr) != 0 || ::setresgid(gid, gid, gid) != 0 ||
      ::setresuid(uid, uid, uid) != 0) {
    return sandbox_error("change the user");
  }
  // Another process of that user could otherwise read the keys from this one's memory.
  if (::prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) != 0 || ::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) {
    return sandbox_error("restrict the process");
  }
  return ok_status();
}

}  // namespace clusterd::site
