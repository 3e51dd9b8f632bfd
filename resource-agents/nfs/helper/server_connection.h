// ServerConnection: the calls of clusterd-nfs to one NFS server. Each blocks for kReplyTimeout at
// most, unless the server keeps sending. Section numbers refer to RFC 8881.
#pragma once

#include <rpc/rpc.h>

#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "clusterd/os/descriptor.h"
#include "resource-agents/nfs/release_protocol.h"

namespace clusterd::nfs {

class ServerConnection {
 public:
  // Connects from a privileged port, which needs CAP_NET_BIND_SERVICE. The other calls need only
  // the open socket.
  [[nodiscard]] static Result<ServerConnection> open(const ReleaseRequest& request);

  // Presents the owner with a new verifier. The server takes that for a restart of the client, and
  // discards its locks and delegations (18.35.4, case 5).
  [[nodiscard]] ReleaseResult replace_client();
  // Removes the client that replace_client() has created. Errors are ignored: a concurrent release
  // causes them, and the server forgets the client after one lease.
  void remove_client();

 private:
  // Encodes the arguments or decodes the result of an operation.
  using Coder = std::function<bool(XDR*)>;
  struct Failure {
    ReleaseResult result;
    bool is_transient = false;
  };
  struct CloseClient {
    void operator()(CLIENT* client) const;
  };

  ServerConnection(ReleaseRequest request, Descriptor socket, CLIENT* client);

  [[nodiscard]] std::optional<Failure> exchange_id();
  [[nodiscard]] std::optional<Failure> create_session();
  // Sends a COMPOUND of `count` operations. `arguments` continues after the number of the first,
  // and `result` reads the start of its result.
  std::optional<Failure> call(std::uint32_t operation, const Coder& arguments,
                              const Coder& result = {}, std::uint32_t count = 1);

  ReleaseRequest request_;
  Descriptor socket_;
  std::unique_ptr<CLIENT, CloseClient> client_;
  std::uint64_t client_id_ = 0;
  std::uint32_t sequence_ = 0;
  std::array<char, 16> session_{};
};

}  // namespace clusterd::nfs
