// The protocol between the daemon and clusterd-heartbeat: one struct per packet, encoded by
// base/serialize.h. Both programs are in the same package, and `version` detects a mismatch.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <variant>

#include "clusterd/base/fields.h"
#include "clusterd/base/serialize.h"
#include "clusterd/model/cluster/heartbeat_tracker.h"
#include "clusterd/os/file.h"

namespace clusterd::storage {

inline constexpr std::uint32_t kHeartbeatVersion = 1;
inline constexpr const char* kHeartbeatSocket = "/run/clusterd/heartbeat";

// Returns the file from which a restarted clusterd-heartbeat resumes. Only the daemon writes it. It
// is absent, or has the latest request that a daemon has sent during this boot (R20).
[[nodiscard]] inline std::string saved_request_path(const std::string& socket) {
  return socket + ".request";
}

// Selects the heartbeats to write. It applies until the next request.
struct HeartbeatRequest {
  std::uint32_t version = kHeartbeatVersion;
  ClusterId cluster;
  NodeBoot self;
  std::uint32_t highest = 0;                  // the highest node id to read
  std::map<std::string, std::string> paths;   // by storage
  std::uint16_t port = 0;                     // of the renewer's datagrams; 0: it sends none
  std::optional<ConfigureRenewer> renewer{};  // nullopt leaves the renewer unchanged

  CLUSTERD_FIELDS(s.version, s.cluster, s.self, s.highest, s.paths, s.port, s.renewer);
  friend bool operator==(const HeartbeatRequest&, const HeartbeatRequest&) = default;
};

// The result of one poll of one storage: reading all heartbeats and writing this node's.
struct HeartbeatResult {
  std::string storage;
  std::string path;
  Instant begun;               // on CLOCK_BOOTTIME
  std::uint64_t duration = 0;  // microseconds
  std::optional<PollFailure> failure;
  std::string problem;
  FlatMap<NodeId, HeartbeatSlot> heartbeats;  // without `received`; empty after a failure

  CLUSTERD_FIELDS(s.storage, s.path, s.begun, s.duration, s.failure, s.problem, s.heartbeats);
};

// A packet to the daemon. A configured renewer reports after each request, and once a second.
struct HeartbeatReply {
  std::uint32_t version = kHeartbeatVersion;
  std::variant<HeartbeatResult, RenewerReported> body;

  CLUSTERD_FIELDS(s.version, s.body);
};

// Returns nullopt if the packet is malformed or has another version.
template <class T>
[[nodiscard]] std::optional<T> from_packet(std::string_view packet) {
  auto value = from_bytes<T>(packet);
  if (!value || value->version != kHeartbeatVersion) return std::nullopt;
  return value;
}

// Returns the request in saved_request_path(), or nullopt if there is none or it has another
// version. Fails if the file cannot be read.
[[nodiscard]] inline Result<std::optional<HeartbeatRequest>> read_saved_request(
    const std::string& socket) {
  const auto bytes = read_file(saved_request_path(socket));
  if (!bytes) return bytes.error();
  return from_packet<HeartbeatRequest>(bytes.value().value_or(""));
}

}  // namespace clusterd::storage
