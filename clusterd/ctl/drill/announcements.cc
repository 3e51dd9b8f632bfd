#include "clusterd/ctl/drill/announcements.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <linux/filter.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <sys/socket.h>

#include <cerrno>
#include <filesystem>
#include <iterator>

#include "clusterd/os/file.h"

namespace clusterd::ctl::drill {

// Only a socket for all protocols receives the frames on the ports of a bridge. The kernel removes
// a VLAN tag before it runs the filter (packet(7), socket(7)).
Result<Descriptor> listen_for_announcements() {
  sock_filter only_rarp[] = {{BPF_LD | BPF_H | BPF_ABS, 0, 0, 2 * ETH_ALEN},
                             {BPF_JMP | BPF_JEQ | BPF_K, 0, 1, ETH_P_RARP},
                             {BPF_RET | BPF_K, 0, 0, ETH_HLEN},
                             {BPF_RET | BPF_K, 0, 0, 0}};
  const sock_fprog filter{std::size(only_rarp), only_rarp};
  const sockaddr_ll all{.sll_family = AF_PACKET, .sll_protocol = htons(ETH_P_ALL)};
  Descriptor socket(::socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (!socket ||
      ::setsockopt(socket.get(), SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) != 0 ||
      ::bind(socket.get(), reinterpret_cast<const sockaddr*>(&all), sizeof all) != 0) {
    return system_error("cannot listen for broadcasts", errno);
  }
  return Result<Descriptor>(std::move(socket));
}

std::set<Announcement> read_announcements(const Descriptor& socket) {
  constexpr int kMaxFrames = 4096;  // a guest may send them without end
  std::set<Announcement> received;
  for (int count = 0; count < kMaxFrames; ++count) {
    ethhdr frame{};
    sockaddr_ll from{};
    socklen_t size = sizeof from;
    auto* address = reinterpret_cast<sockaddr*>(&from);
    if (::recvfrom(socket.get(), &frame, sizeof frame, 0, address, &size) != sizeof frame) break;
    char port[IF_NAMESIZE];
    if (::if_indextoname(static_cast<unsigned>(from.sll_ifindex), port) == nullptr) continue;
    std::error_code no_port;
    const auto bridge =
        std::filesystem::read_symlink(fmt::format("/sys/class/net/{}/master", port), no_port);
    if (no_port) continue;
    received.insert({fmt::format("{:02x}", fmt::join(frame.h_source, ":")), bridge.filename()});
  }
  return received;
}

}  // namespace clusterd::ctl::drill
