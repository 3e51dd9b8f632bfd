// Beacon echoes the voters' probes on a satellite. It runs in clusterd-beacon, so the voters can
// distinguish a daemon that is down from a host that is (R22, R41). It is not thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::satellites {

struct BeaconSettings {
  NodeId self;
  std::vector<std::string> addresses;  // of this host; numeric
  std::uint16_t port = 0;
  std::vector<std::string> secrets;  // the keys of Corosync that are accepted
};

class Beacon {
 public:
  // Replaces the settings, but keeps serving the former addresses. Fails if a socket cannot be
  // opened, and then still serves the others.
  [[nodiscard]] Status configure(const BeaconSettings& settings);
  // Waits up to `timeout` for probes, and echoes those that are authentic and name this host.
  void run_once(Duration timeout);

 private:
  void echo(const Descriptor& socket) const;

  NodeId self_;
  std::vector<std::string> keys_;
  std::map<std::pair<std::string, std::uint16_t>, Descriptor> sockets_;  // by address and port
};

}  // namespace clusterd::satellites
