// clusterd-heartbeat writes this node's heartbeats to shared storage, even while clusterd restarts.
// It has no settings of its own; the daemon configures it.
#include <csignal>
#include <cstdio>

#include "clusterd/base/version.h"
#include "fencing/storage/heartbeat_writer.h"

int main(int argc, char** argv) {
  if (clusterd::handle_version_option("clusterd-heartbeat", argc, argv)) return 0;
  std::signal(SIGPIPE, SIG_IGN);  // a closed log pipe or socket must not end this process
  if (argc > 1) {
    std::fputs("usage: clusterd-heartbeat (takes no arguments; configured by clusterd)\n", stderr);
    return 2;
  }
  const auto writer =
      clusterd::storage::HeartbeatWriter::create(clusterd::storage::kHeartbeatSocket);
  if (!writer) {
    std::fprintf(stderr, "%s\n", writer.error().message.c_str());
    return 1;
  }
  for (;;) writer.value()->run_once(std::chrono::hours(1));
}
