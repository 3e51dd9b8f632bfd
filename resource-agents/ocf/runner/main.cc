// clusterd-ocf carries out one action on a resource for the daemon. It runs outside the daemon's
// sandbox, and finishes the action even if the daemon exits.
#include <fcntl.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <chrono>
#include <csignal>
#include <cstdio>
#include <fstream>
#include <thread>

#include "clusterd/base/version.h"
#include "clusterd/os/descriptor.h"
#include "resource-agents/ocf/ocf_call.h"

namespace clusterd::ocf {
namespace {

constexpr Duration kPollInterval{50};

bool take_lock(const Descriptor& lock, Duration timeout) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  while (::flock(lock.get(), LOCK_EX | LOCK_NB) != 0) {
    if (std::chrono::steady_clock::now() >= deadline) return false;
    std::this_thread::sleep_for(kPollInterval);
  }
  return true;
}

// Returns when no process of the agent is left. One that is blocked in the kernel, such as a mount
// on a hung storage, survives SIGKILL and may still take effect.
void end_descendants() {
  const std::string list = "/proc/self/task/" + std::to_string(::getpid()) + "/children";
  for (pid_t reaped = 0; reaped >= 0; reaped = ::waitpid(-1, nullptr, WNOHANG)) {
    std::ifstream children(list);
    for (pid_t child = 0; children >> child;) ::kill(child, SIGKILL);
    if (reaped == 0) std::this_thread::sleep_for(kPollInterval);
  }
}

int run(const ActionFiles& files, const std::string& id) {
  const auto request = files.read_request(id);
  if (!request) return 1;
  const Descriptor lock(::open(files.lock_path().c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  // The orphans of the agent become children of this process, so that it can wait for them.
  if (!lock || ::prctl(PR_SET_CHILD_SUBREAPER, 1) != 0) {
    std::perror("clusterd-ocf");
    return 1;
  }
  OcfOutcome outcome{
      {request->action.resource, AgentResult::failed, "an earlier action has not ended"}};
  const bool locked = take_lock(lock, request->action.timeout());
  if (!files.read_request(id)) return 1;  // a later action has replaced this one
  if (locked) outcome = call_ocf_agent(*request);
  const Status written = files.write_result(id, outcome.ended);
  if (outcome.killed) end_descendants();
  if (!written) std::fprintf(stderr, "clusterd-ocf: %s\n", written.error().message.c_str());
  return written ? 0 : 1;
}

}  // namespace
}  // namespace clusterd::ocf

int main(int argc, char** argv) {
  if (clusterd::handle_version_option("clusterd-ocf", argc, argv)) return 0;
  if (argc != 3) {
    std::fputs("usage: clusterd-ocf FILES ID (started by clusterd)\n", stderr);
    return 2;
  }
  ::umask(022);
  return clusterd::ocf::run(clusterd::ocf::ActionFiles(argv[1]), argv[2]);
}
