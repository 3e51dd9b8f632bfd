// What the daemon and its child clusterd-receiver exchange.
//
// The receiver reads a ReceiverSetup from its standard input. Its descriptor 3 is the listening
// socket. The following ones are channels: for each peer in order, one for the ownership protocol
// and kDataChannels for deltas. On a channel it sends a request as a frame, and reads the reply.
#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <string_view>

#include "clusterd/base/fields.h"
#include "clusterd/model/data/site_pairing.h"

namespace clusterd::site {

inline constexpr const char* kLinkPath = "/v1/link";
inline constexpr std::size_t kMaxLinkMessage = 10U << 20;  // bytes; an offer takes most of them
inline constexpr std::size_t kDataChannels = 16;
inline constexpr int kListenDescriptor = 3;
// The receiver prints this when it has given up its privileges and accepts connections.
inline constexpr std::string_view kReceiverReady = "ready\n";

struct ReceiverSetup {
  std::string site;                              // the name of this site
  std::map<std::string, SiteCredentials> peers;  // with plain keys

  CLUSTERD_FIELDS(s.site, s.peers);
};

// Both block on a stream socket, and fail if it is closed. A frame above `limit` is also a failure.
[[nodiscard]] bool send_frame(int socket, std::string_view bytes);
// receive_frame() uses the memory that `bytes` already has.
[[nodiscard]] bool receive_frame(int socket, std::size_t limit, std::string& bytes);

}  // namespace clusterd::site
