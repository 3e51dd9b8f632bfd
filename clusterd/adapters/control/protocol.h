// The protocol between clusterctl and the daemon, on a Unix stream socket
// (docs/design/interfaces.md#the-control-socket).
//
// A message is a header {magic, version, length} and `length` bytes: the canonical encoding of a
// ControlRequest or a ControlReply. A connection carries one request:
//   1. The daemon sends a greeting, which is a reply with `more` set, or a final reply that rejects
//      the connection.
//   2. The client sends its request.
//   3. The daemon sends replies until one has `more` cleared, and closes the connection.
#pragma once

#include <sys/un.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>

#include "clusterd/base/result.h"
#include "clusterd/model/api/control.h"
#include "clusterd/model/limits.h"

namespace clusterd::control {

// The two sockets in `run_dir`. Every user can open the first. Only root and the group `clusterd`
// can open the second, so other users cannot fill its listen queue or occupy its thread.
inline constexpr const char* kPublicSocket = "/control.sock";
inline constexpr const char* kAdminSocket = "/control-admin.sock";

inline constexpr std::uint32_t kMagic = 0x31444c43;  // "CLD1" on the wire
inline constexpr std::uint32_t kVersion = 4;
inline constexpr std::size_t kHeaderSize = 12;
// The largest message body in bytes: the largest configuration and the fields around it.
inline constexpr std::size_t kMaxBody = limits::kRequest + 1024 * 1024;

// Returns the socket address of `path`. Fails if the path is too long for a Unix socket.
[[nodiscard]] Result<sockaddr_un> socket_address(const std::string& path);

// Returns the complete message for a value. The caller checks its size against kMaxBody.
[[nodiscard]] std::string encode(const ControlRequest& request);
[[nodiscard]] std::string encode(const ControlReply& reply);

// Returns the value in a message body, or nullopt if the body is not exactly one such value.
[[nodiscard]] std::optional<ControlRequest> decode_request(std::string_view body);
[[nodiscard]] std::optional<ControlReply> decode_reply(std::string_view body);

enum class FramingError { wrong_magic, wrong_version, too_large };

// Collects messages from a byte stream. Memory grows only with the bytes that have arrived.
class MessageReader {
 public:
  struct Incomplete {};
  struct Complete {
    std::string body;
  };
  using Progress = std::variant<Incomplete, Complete, FramingError>;

  // `max_body`: the largest body that is accepted, in bytes.
  explicit MessageReader(std::size_t max_body) : max_body_(max_body) {}

  // Returns how many bytes the current header or body still needs: at least 1.
  [[nodiscard]] std::size_t missing() const;
  // Appends at most missing() bytes. After Complete the next message begins. After a FramingError
  // the reader must not be used again.
  [[nodiscard]] Progress append(std::string_view bytes);

 private:
  std::size_t max_body_;
  std::optional<std::size_t> body_size_;  // nullopt while the header is incomplete
  std::string bytes_;
};

}  // namespace clusterd::control
