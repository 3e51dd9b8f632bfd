// The request and the result of clusterd-nfs, in the framing of clusterd/os/helper/protocol.h.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "clusterd/base/result.h"
#include "clusterd/base/time.h"

namespace clusterd::nfs {

// How long clusterd-nfs waits for a connection or for a reply, and repeats delayed requests.
inline constexpr Duration kReplyTimeout{5000};

struct ReleaseRequest {
  std::string server;  // an IPv4 or IPv6 address
  std::uint16_t port = 0;
  std::uint32_t minor_version = 0;
  std::string owner;
};

struct ReleaseResult {
  enum class Kind : std::uint8_t {
    released,  // also if the server had no client with that owner
    refused,   // a repetition would be refused too
    unknown,
  };
  Kind kind = Kind::unknown;
  std::string message{};
};

// Returns the client owner that Linux sends for NFSv4.1 and later if its nfs4_unique_id is `boot`
// (nfs4_init_uniform_client_string() in fs/nfs/nfs4proc.c).
[[nodiscard]] std::string owner_of_boot(std::uint32_t minor_version, const std::string& boot,
                                        const std::string& host_name);

[[nodiscard]] std::string encode_request(const ReleaseRequest& request);
// Accepts any input. Fails unless the owner is one that owner_of_boot() returns, because the next
// boot of its host would use any other owner again.
[[nodiscard]] Result<ReleaseRequest> decode_request(const std::string& text);

[[nodiscard]] std::string encode_result(const ReleaseResult& result);
// Accepts any input. The kind of an invalid result is unknown.
[[nodiscard]] ReleaseResult decode_result(const std::string& line);

}  // namespace clusterd::nfs
