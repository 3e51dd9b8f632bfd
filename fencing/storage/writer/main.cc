// clusterd-heartbeat writes this node's heartbeats to shared storage and renews its watchdog lease,
// even while clusterd is down. It also copies the changes to UEFI variables and TPM state off the
// node. It has no settings of its own; the daemon configures it.
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <optional>
#include <thread>
#include <utility>

#include "clusterd/adapters/corosync/host_files.h"
#include "clusterd/adapters/corosync/knet_links.h"
#include "clusterd/base/version.h"
#include "clusterd/os/start_thread.h"
#include "fencing/census/census_exchange.h"
#include "fencing/storage/heartbeat_writer.h"
#include "fencing/watchdog/watchdog_protocol.h"
#include "resource-agents/firmware_copies/copy_service.h"

namespace clusterd::storage {
namespace {

constexpr const char* kStateDirectory = "/var/lib/clusterd";  // the daemon accepts no other

volatile std::sig_atomic_t terminated = 0;

Result<SlotKeys> read_keys() {
  auto current = corosync::read_corosync_key();
  if (!current) return current.error();
  auto alternatives = corosync::read_alternative_keys();
  if (!alternatives) return alternatives.error();
  return SlotKeys{std::move(current).value(), std::move(alternatives).value()};
}

// `known` keeps the resolved addresses between calls.
Result<std::vector<RenewerEndpoint>> read_endpoints(std::optional<corosync::KnetLinks>& known,
                                                    std::uint16_t port) {
  auto links = corosync::read_knet_links(known ? &*known : nullptr);
  if (!links) return links.error();
  if (!links.value()) return Error{"Corosync is not running"};
  known = std::move(links).value();
  std::vector<RenewerEndpoint> endpoints;
  for (const auto& [path, endpoint] : known->endpoints) {
    endpoints.push_back({path.node, path.link, corosync::socket_address(endpoint.address, port)});
  }
  return endpoints;
}

// The guests stop just before this service, and write their TPM state last.
void finish_copies(HeartbeatWriter& writer, firmware_copies::CopyService& copies) {
  constexpr Duration kLongestWait{1500};  // systemd waits for two seconds
  const auto begun = std::chrono::steady_clock::now();
  while (writer.run_once(firmware_copies::kCopyDelay)) {
    const auto waited = std::chrono::steady_clock::now() - begun;
    if (waited > kLongestWait || (waited > 2 * firmware_copies::kCopyDelay && !copies.is_busy()))
      return;
  }
}

}  // namespace
}  // namespace clusterd::storage

int main(int argc, char** argv) {
  using namespace clusterd;
  if (handle_version_option("clusterd-heartbeat", argc, argv)) return 0;
  std::signal(SIGPIPE, SIG_IGN);  // a closed log pipe or socket must not end this process
  if (argc > 1) {
    std::fputs("usage: clusterd-heartbeat (takes no arguments; configured by clusterd)\n", stderr);
    return 2;
  }
  std::signal(SIGTERM, [](int) { storage::terminated = 1; });
  auto writer = storage::HeartbeatWriter::create(
      {storage::kHeartbeatSocket, watchdog::kWatchdogSocket, storage::read_keys,
       [known = std::optional<corosync::KnetLinks>()](std::uint16_t port) mutable {
         return storage::read_endpoints(known, port);
       }});
  if (!writer) {
    std::fprintf(stderr, "%s\n", writer.error().message.c_str());
    return 1;
  }
  start_thread_without_signals(census::serve_censuses).detach();
  firmware_copies::CopyService copies(storage::kStateDirectory, storage::kHeartbeatSocket);
  while (storage::terminated == 0 && writer.value()->run_once(std::chrono::hours(1))) {
  }
  if (storage::terminated != 0) storage::finish_copies(*writer.value(), copies);
  // A thread that is blocked on the storage outlives the process and keeps its descriptors open.
  // The next process needs the UDP port.
  std::move(writer).value().reset();
  // Threads may also be blocked in Corosync, so no static destructor may run.
  if (storage::terminated != 0) std::_Exit(0);
  std::fprintf(stderr, "%s was removed or replaced. Exiting, to be restarted\n",
               storage::kHeartbeatSocket);
  std::_Exit(1);
}
