// HostProber sends a voter's probes to the satellites, and passes their echoes to a ProbeTable. No
// call blocks. It is not thread-safe.
#pragma once

#include <poll.h>
#include <sys/socket.h>

#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "clusterd/adapters/satellites/probe_table.h"
#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::satellites {

class HostProber {
 public:
  HostProber();

  // `secrets` are the keys of Corosync that are accepted, with the current one first.
  void configure(std::span<const std::string> secrets, std::uint16_t port);
  // Sends the probes of the table's round. Fails if there is no key or no socket; the silence of a
  // satellite then means nothing.
  [[nodiscard]] Status send_round(const ProbeTable& table);
  // Appends the events of poll() after which receive() is due.
  void add_events(std::vector<pollfd>& events) const;
  void receive(ProbeTable& table);

 private:
  [[nodiscard]] Result<int> socket_for(const sockaddr_storage& address);

  const std::uint64_t session_;
  std::vector<std::string> keys_;
  std::uint16_t port_ = 0;
  std::map<int, Descriptor> sockets_;  // by address family
};

}  // namespace clusterd::satellites
