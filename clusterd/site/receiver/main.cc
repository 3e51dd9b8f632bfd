// clusterd-receiver: accepts the HTTPS connections of paired sites without privileges, and passes
// their requests to the daemon that has started it (clusterd/site/channel/channel.h).
#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <iostream>
#include <map>
#include <string>

#include "clusterd/base/serialize.h"
#include "clusterd/base/version.h"
#include "clusterd/os/helper/caller.h"
#include "clusterd/os/helper/sandbox.h"
#include "clusterd/site/channel/channel.h"
#include "clusterd/site/delta/data_protocol.h"
#include "clusterd/site/https/server.h"
#include "clusterd/site/receiver/channel_pool.h"

namespace clusterd::site {
namespace {

using Pools = std::map<std::string, ChannelPool>;  // by peer

Route route_to(Pools& pools, std::size_t max_body) {
  return {max_body, [&pools](const std::string& peer, const std::string& body) {
            return pools.at(peer).ask(body);
          }};
}

// Returns only if the receiver cannot start.
Error serve() {
  const auto setup = from_bytes<ReceiverSetup>(helper::read_request());
  if (!setup || setup->peers.empty()) return {"the standard input is not from clusterd"};
  const Status entered = helper::enter_sandbox({.user = helper::account_of(helper::kReceiverUser)});
  if (!entered) return entered.error();
  Pools link;
  Pools data;
  int next = kListenDescriptor + 1;
  for (const auto& [peer, credentials] : setup->peers) {
    link.try_emplace(peer, next, 1, kMaxLinkMessage, nullptr);
    data.try_emplace(peer, next + 1, kDataChannels, kMaxDataMessage, screen_data_request);
    next += 1 + static_cast<int>(kDataChannels);
  }
  const auto server =
      Server::open(Descriptor(kListenDescriptor), {setup->site,
                                                   setup->peers,
                                                   {{kLinkPath, route_to(link, kMaxLinkMessage)},
                                                    {kDataPath, route_to(data, kMaxDataMessage)}}});
  if (!server) return server.error();
  std::cout << kReceiverReady << std::flush;
  pollfd daemon{kListenDescriptor + 1, POLLRDHUP, 0};
  while (::poll(&daemon, 1, -1) < 0 && errno == EINTR) {
  }
  ::_exit(0);  // frees the port at once for the receiver of the next daemon
}

}  // namespace
}  // namespace clusterd::site

int main(int argc, char** argv) {
  if (clusterd::handle_version_option("clusterd-receiver", argc, argv)) return 0;
  if (argc > 1) {
    const bool help = std::string_view(argv[1]) == "--help";
    (help ? std::cout : std::cerr)
        << "Accepts connections from paired sites for clusterd, which starts it\n"
           "Usage: clusterd-receiver\n";
    return help ? 0 : 2;
  }
  std::signal(SIGPIPE, SIG_IGN);
  std::cerr << clusterd::site::serve().message << '\n';
  ::_exit(1);  // a sanitizer's exit handler cannot run in the sandbox
}
