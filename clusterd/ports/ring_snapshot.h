// The statistics of the local Corosync about its ring and its links. All times are in seconds.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace clusterd {

struct RingSnapshot {
  struct Link {
    std::string node;  // the remote end
    int link = 0;
    bool connected = false;
    double latency = 0;        // the mean round-trip time
    std::uint64_t losses = 0;  // how often the link has gone down
    // What the daemons' own probes measure; nullopt if the other daemon does not respond to them.
    struct Quality {
      double loss = 0;             // from 0 to 1, in the worse direction
      std::uint32_t max_size = 0;  // bytes; the largest IP packet that arrives
      bool sound = true;           // it loses neither many packets nor large ones
      bool blocked = false;        // this node keeps Corosync from using the link
    };
    std::optional<Quality> quality = {};
  };
  double token = 0;
  double consensus = 0;
  double rotation = 0;           // the mean time between two tokens
  std::uint64_t gatherings = 0;  // how often Corosync has entered the gather state
  double pause = 0;              // the latest scheduling pause of Corosync; 0 if there was none
  std::vector<Link> links;
  double ring_change = 0;  // the longest time until an unreachable node is removed; not exported
};

}  // namespace clusterd
