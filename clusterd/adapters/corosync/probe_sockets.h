// ProbeSockets sends and receives link probes on one UDP port of each Corosync link, as sealed
// datagrams. No call blocks.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/adapters/corosync/knet_links.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::corosync {

// Returns the datagram for a probe, without padding.
[[nodiscard]] std::string seal_probe(const LinkProbe& probe, std::string_view key);
// Returns the probe in a datagram, or nullopt if it is malformed or not sealed with `key`.
[[nodiscard]] std::optional<LinkProbe> open_probe(std::string_view datagram, std::string_view key);

class ProbeSockets {
 public:
  ProbeSockets(NodeId self, std::uint16_t port) : self_(self), port_(port) {}

  // Opens the sockets that are missing. If one fails, the other links are still served.
  [[nodiscard]] Status configure(const KnetLinks& links);
  // A probe that cannot be sent is lost, which the other node measures.
  void send(const LinkProbe& probe) const;
  // Passes the waiting probes to `table`. Returns, for each link, how many other datagrams have
  // arrived since the last call, including any for which the kernel had no room.
  std::map<std::uint8_t, std::uint32_t> receive(LinkTable& table);

 private:
  struct Socket {
    std::string address;
    Descriptor sink;             // shares the port, and discards the datagrams without the mark
    Descriptor descriptor;       // receives the others
    std::uint32_t discards = 0;  // of `sink`
    std::uint32_t drops = 0;     // of `descriptor`, for lack of room
  };

  [[nodiscard]] Status open(std::uint8_t link, const std::string& address);

  NodeId self_;
  std::uint16_t port_;
  std::string key_;
  std::map<std::uint8_t, Socket> sockets_;  // by link
  std::map<LinkPath, sockaddr_storage> peers_;
};

}  // namespace clusterd::corosync
