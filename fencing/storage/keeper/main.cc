// clusterd-heartbeat: writes this host's heartbeats on shared storage for clusterd, also while that
// restarts. It has no settings: the daemon names the storage.
#include <csignal>
#include <cstdio>

#include "fencing/storage/beater.h"

int main(int argc, char**) {
  std::signal(SIGPIPE, SIG_IGN);  // a closed log pipe or socket must not end this process
  if (argc > 1) {
    std::fputs("usage: clusterd-heartbeat (without arguments; clusterd tells it what to do)\n",
               stderr);
    return 2;
  }
  const auto beater = clusterd::Beater::create(clusterd::kHeartbeatSocket);
  if (!beater) {
    std::fprintf(stderr, "%s\n", beater.error().message.c_str());
    return 1;
  }
  for (;;) beater.value()->turn(std::chrono::hours(1));
}
