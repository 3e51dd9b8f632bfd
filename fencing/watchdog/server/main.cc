// clusterd-watchdog feeds this node's watchdog, even while clusterd hangs or restarts. It has no
// settings of its own; the daemon sets the device, the timeout and the deadline.
#include <sys/mman.h>

#include <csignal>
#include <cstdio>
#include <cstring>

#include "clusterd/base/version.h"
#include "fencing/watchdog/server/sysrq_reset.h"
#include "fencing/watchdog/watchdog_server.h"

int main(int argc, char** argv) {
  if (clusterd::handle_version_option("clusterd-watchdog", argc, argv)) return 0;
  std::signal(SIGPIPE, SIG_IGN);  // a closed log pipe or socket must not end this process
  if (argc > 1) {
    std::fputs("usage: clusterd-watchdog (takes no arguments; configured by clusterd)\n", stderr);
    return 2;
  }
  setvbuf(stdout, nullptr, _IOLBF, 0);
  // Swapping must not delay this process, or the node would be reset.
  if (mlockall(MCL_CURRENT | MCL_FUTURE) != 0) std::perror("Cannot lock memory");
  clusterd::watchdog::SysrqReset reset;
  const auto server = clusterd::watchdog::WatchdogServer::create({.software_reset = &reset});
  if (!server) {
    std::fprintf(stderr, "%s\n", server.error().message.c_str());
    return 1;
  }
  // Exit after a clean close, so that systemd starts the installed version. This completes an
  // upgrade, because clusterd closes the watchdog before it restarts.
  while (server.value()->run_once(std::chrono::hours(1))) {
  }
}
