// ProbeSockets sends and receives link probes, with one UDP socket for each Corosync link. A probe
// is authenticated with HMAC-SHA256 and a key that is derived from Corosync's. No call blocks.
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
  // Passes the waiting probes to `table`.
  void receive(LinkTable& table);

 private:
  struct Socket {
    std::string address;
    Descriptor descriptor;
    std::uint32_t drops = 0;  // datagrams for which the kernel had no room
  };

  NodeId self_;
  std::uint16_t port_;
  std::string key_;
  std::map<std::uint8_t, Socket> sockets_;  // by link
  std::map<LinkPath, sockaddr_storage> peers_;
};

}  // namespace clusterd::corosync
