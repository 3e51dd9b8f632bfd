// clusterd-watchdog: feeds this host's watchdog for clusterd, also while that hangs or restarts.
// It has no settings: the daemon names the device, its timeout, and how long the host may live.
#include <sys/mman.h>

#include <csignal>
#include <cstdio>
#include <cstring>

#include "fencing/watchdog/keeper.h"

int main(int argc, char**) {
  std::signal(SIGPIPE, SIG_IGN);  // a closed log pipe or socket must not end this process
  if (argc > 1) {
    std::fputs("usage: clusterd-watchdog (without arguments; clusterd tells it what to do)\n",
               stderr);
    return 2;
  }
  setvbuf(stdout, nullptr, _IOLBF, 0);
  // A host that swaps must not lose its life by it.
  if (mlockall(MCL_CURRENT | MCL_FUTURE) != 0) std::perror("its memory may be swapped out");
  const auto keeper = clusterd::Keeper::create({});
  if (!keeper) {
    std::fprintf(stderr, "%s\n", keeper.error().message.c_str());
    return 1;
  }
  // systemd starts the next one at once, which an upgrade may have replaced: clusterd closes the
  // watchdog before it is restarted.
  while (keeper.value()->turn(std::chrono::hours(1))) {
  }
}
