// What the daemon and clusterd-heartbeat say to each other: one struct a packet, in the canonical
// encoding. Both programs come from one package; `version` tells if not.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "clusterd/base/archive.h"
#include "clusterd/model/heartbeat.h"

namespace clusterd {

inline constexpr std::uint32_t kHeartbeatVersion = 1;
inline constexpr const char* kHeartbeatSocket = "/run/clusterd/heartbeat";

// Write these heartbeats until the next order.
struct HeartbeatOrder {
  std::uint32_t version = kHeartbeatVersion;
  ClusterId cluster;
  Host self;
  std::uint32_t highest = 0;                 // node id that is looked for
  std::map<std::string, std::string> paths;  // by storage

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.version, s.cluster, s.self, s.highest, s.paths);
  }
  friend bool operator==(const HeartbeatOrder&, const HeartbeatOrder&) = default;
};

// How one look ended.
struct HeartbeatWord {
  std::uint32_t version = kHeartbeatVersion;
  std::string storage;
  std::string path;
  Instant begun;           // of CLOCK_BOOTTIME
  std::uint64_t took = 0;  // microseconds
  std::optional<LookFailure> failure;
  std::string problem;
  FlatMap<NodeId, Heart> hearts;  // if it did not fail

  template <class Self, class F>
  static void fields(Self& s, F&& f) {
    f(s.version, s.storage, s.path, s.begun, s.took, s.failure, s.problem, s.hearts);
  }
};

template <class T>
[[nodiscard]] std::string to_packet(const T& value) {
  StringSink sink;
  write(sink, value);
  return std::move(sink).take();
}

// nullopt: it is of another version, or no such struct.
template <class T>
[[nodiscard]] std::optional<T> from_packet(std::string_view packet) {
  T value;
  Reader reader(packet);
  reader.read(value);
  if (!reader.complete() || value.version != kHeartbeatVersion) return std::nullopt;
  return value;
}

}  // namespace clusterd
