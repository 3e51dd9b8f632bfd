// PskSession: TLS 1.3 between two daemons, with a pre-shared key that is derived from Corosync's
// and an ephemeral key exchange. No call waits for the other end.
#pragma once

#include <sys/socket.h>

#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::tls {

// Returns a non-blocking TCP socket that has begun to connect from the local address `from`. Fails
// if that address is missing, or if there is no route.
[[nodiscard]] Result<Descriptor> begin_connect(const sockaddr_storage& from,
                                               const sockaddr_storage& to);
// Fails if that socket has not connected. Precondition: it has become writable.
[[nodiscard]] Status connect_result(int fd);

struct SharedKey {
  std::string identity;  // is sent in the clear
  std::string secret;    // Corosync's key
};

class PskSession {
 public:
  static constexpr std::size_t kRecord = 16 * 1024;  // the largest TLS record

  enum class Side { client, server };

  // Returns a session on the non-blocking TCP socket `fd`, which must outlive it. A client uses the
  // first key, and a server the one that the client names. Sessions with different `purpose` cannot
  // be confused. Fails if `keys` or one of the secrets is empty.
  [[nodiscard]] static Result<std::unique_ptr<PskSession>> start(int fd, Side side,
                                                                 std::string_view purpose,
                                                                 std::vector<SharedKey> keys);
  ~PskSession();
  PskSession(const PskSession&) = delete;
  PskSession& operator=(const PskSession&) = delete;

  // Continues the handshake. Returns the event of poll() that it needs next, or 0 when the peer has
  // proven that it has the key. Fails if the peer cannot.
  [[nodiscard]] Result<short> handshake();
  // Returns the identity of the key in use. Precondition: the handshake is complete.
  [[nodiscard]] const std::string& identity() const;

  // Returns one whole record, so no data remains that poll() would miss, or an empty string if none
  // has arrived. Fails at the end of the stream.
  [[nodiscard]] Result<std::string> read();
  // Removes from `bytes` what it has sent. The next call must pass the rest unchanged.
  [[nodiscard]] Status write(std::string& bytes);

 private:
  struct State;
  PskSession();
  std::unique_ptr<State> state_;
};

}  // namespace clusterd::tls
