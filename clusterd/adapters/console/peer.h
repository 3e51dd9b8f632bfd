// The console protocol between two daemons (docs/design/console.md#screens). It uses TLS 1.3 with a
// pre-shared key that is derived from Corosync's. The first record of the client is a ScreenRequest
// or a LoadQuery. The server responds to the first with an optional Notice that rejects it, and VNC
// follows. It responds to the second with one record of LoadCurves
// (docs/design/console.md#load-graphs).
#pragma once

#include <sys/socket.h>

#include <variant>

#include "clusterd/adapters/console/channel.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/notice.h"
#include "clusterd/model/api/load_graph.h"
#include "clusterd/model/ids.h"

namespace clusterd::console {

struct ScreenRequest {
  VmId vm;
  bool privileged = false;  // the user is an administrator
  CLUSTERD_FIELDS(s.vm, s.privileged);
};

using PeerRequest = std::variant<ScreenRequest, LoadQuery>;

// A channel to a screen, or why there is none.
using Opened = std::variant<std::unique_ptr<Channel>, Notice>;
using OpenScreen = std::function<Opened(const ScreenRequest&, const Wakeup& cancel)>;
using ReadLoad = std::function<LoadCurves(const LoadQuery&)>;

// Returns a TCP connection from the local address `from`. Fails after two seconds.
[[nodiscard]] Result<Descriptor> connect_to_peer(const sockaddr_storage& from,
                                                 const sockaddr_storage& to, const Wakeup& cancel);

// Returns the response of the daemon at the other end. Fails if that does not have the same
// `secret` or does not respond in time, or if `secret` is empty.
[[nodiscard]] Result<Opened> request_screen(Descriptor socket, const std::string& secret,
                                            const ScreenRequest& request, const Wakeup& cancel);

// Returns what the daemon at the other end has recorded, with any number of values. Fails like
// request_screen().
[[nodiscard]] Result<LoadCurves> request_load(Descriptor socket, const std::string& secret,
                                              const LoadQuery& query, const Wakeup& cancel);

// Serves one connection until its console ends, or its query is served. Fails like
// request_screen().
[[nodiscard]] Status serve_peer(Descriptor socket, const std::string& secret,
                                const OpenScreen& open, const ReadLoad& read_load,
                                const Wakeup& cancel);

}  // namespace clusterd::console
