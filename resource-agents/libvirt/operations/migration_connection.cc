#include "resource-agents/libvirt/operations/migration_connection.h"

#include <fmt/core.h>

#include <sstream>
#include <string>

#include "clusterd/base/text.h"
#include "clusterd/os/migration_ports.h"
#include "clusterd/os/tool.h"

namespace clusterd::libvirt {
namespace {

constexpr Duration kSocketToolTimeout{5000};

// Runs ss(8) with `option` on the TCP connections that match `filter` and can still send. That
// includes those that the target has closed. Each line of the result has the state, the bytes in
// the receive and send queues, the local address and the peer's address.
Result<std::string> run_ss(const char* option, const std::string& filter) {
  const auto ran = run_tool({"ss", "--tcp", "--numeric", "--no-header", option, "state",
                             "established", "state", "close-wait", filter},
                            kSocketToolTimeout, ToolStderr::discarded);
  if (!ran) return ran.error();
  if (!ran.value().succeeded) return Error{fmt::format("`ss {}` has failed", option)};
  return ran.value().output;
}

}  // namespace

Result<bool> close_migration_connections(pid_t qemu, Connections which) {
  // Without a range, QEMU's connections to its storage would be closed too.
  const MigrationPorts range = read_migration_ports();
  const std::string ports = fmt::format("dport >= :{} and dport <= :{}", range.min, range.max);
  const auto listed = run_ss("--processes", ports);
  if (!listed) return listed.error();
  const std::string owner = fmt::format("\",pid={},", qemu);
  bool found = false;
  std::string still_open;
  std::istringstream lines(listed.value());
  for (std::string line; std::getline(lines, line);) {
    std::string state;
    std::size_t unread = 0;
    std::size_t unacknowledged = 0;
    std::string local;
    std::string peer;
    if (!(std::istringstream(line) >> state >> unread >> unacknowledged >> local >> peer)) continue;
    if ((unacknowledged == 0 && which != Connections::all) || line.find(owner) == std::string::npos)
      continue;
    const auto closed =
        run_ss("--kill", fmt::format("{} and src {} and dst {}", ports, local, peer));
    if (!closed) return closed.error();
    // ss succeeds even if it has closed nothing, but it lists only the closed connections.
    if (trimmed(closed.value()).empty()) {
      still_open = peer;
    } else {
      found = true;
    }
  }
  // QEMU itself closes the other channels when one has failed.
  if (!found && !still_open.empty()) {
    return Error{fmt::format("the kernel has not closed the connection to {}", still_open)};
  }
  return found;
}

}  // namespace clusterd::libvirt
