// The UDP probes with which a voter tests whether the host of a satellite runs (R41).
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "clusterd/base/fields.h"
#include "clusterd/model/ids.h"

namespace clusterd::satellites {

struct HostProbe {
  NodeId satellite;
  std::uint8_t link = 0;      // the index of the satellite's address
  std::uint64_t session = 0;  // a random number of the voter's daemon
  std::uint64_t round = 0;    // increases within a session
  bool is_echo = false;       // so that a probe that is reflected does not count

  CLUSTERD_FIELDS(s.satellite, s.link, s.session, s.round, s.is_echo);
  friend bool operator==(const HostProbe&, const HostProbe&) = default;
};

inline constexpr std::size_t kMaxProbeSize = 512;

// Returns the probes' key for each of Corosync's keys.
[[nodiscard]] std::vector<std::string> host_probe_keys(std::span<const std::string> secrets);

// Returns the datagram for a probe.
[[nodiscard]] std::string seal_host_probe(const HostProbe& probe, std::string_view key);

struct OpenedProbe {
  HostProbe probe;
  std::string_view key;  // one of the given keys
};
// Returns nullopt if the datagram is malformed, or is sealed with none of the keys.
[[nodiscard]] std::optional<OpenedProbe> open_host_probe(std::string_view datagram,
                                                         std::span<const std::string> keys);

}  // namespace clusterd::satellites
