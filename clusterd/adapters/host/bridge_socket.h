// BridgeSocket broadcasts and receives authenticated Ethernet frames on one bridge. It is bound to
// one EtherType, so the kernel passes it none of the other traffic. No call blocks.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::host {

// Returns the index of the interface, or 0 if it does not exist.
[[nodiscard]] unsigned interface_index(const std::string& name);

class BridgeSocket {
 public:
  struct Received {
    std::vector<std::string> payloads;  // of the frames that were sent with the same secret
    bool overloaded = false;            // the kernel has dropped frames since the last call
  };

  // Opens a socket on the interface with this index. Fails without CAP_NET_RAW, if the interface
  // does not exist, or if no key can be derived from `secret`.
  [[nodiscard]] static Result<BridgeSocket> open(unsigned index, std::string_view secret);

  // Returns false if the frame was not sent, for example because the interface is down.
  bool broadcast(std::string_view payload) const;
  // Returns what has arrived since the last call. The work is bounded even during a flood.
  [[nodiscard]] Received receive() const;

 private:
  Descriptor socket_;
  unsigned index_ = 0;
  std::string key_;
};

}  // namespace clusterd::host
