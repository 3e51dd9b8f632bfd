// Why a VM failed to start, and the state that the cluster keeps about it
// (docs/design/placement.md#failed-starts).
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/flat_map.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

enum class StartErrorClass : std::uint8_t {
  transient,  // expected to end without intervention: retry every few seconds
  node,       // another node may succeed: try the next one at once
  vm,         // no node is expected to succeed: retry slowly
};

enum class StartError : std::uint8_t {
  // transient
  image_locked,
  resource_busy,
  libvirt_unavailable,
  interrupted,  // by a daemon restart or a loss of quorum; libvirt reported no error
  // specific to the node
  network_unavailable,
  storage_unavailable,
  secret_missing,
  device_missing,
  out_of_memory,
  unsupported,
  timeout,
  unrecognized,
  firmware_state,
  // specific to the VM
  invalid_definition,
};
constexpr StartError enum_last(StartError) {
  return StartError::invalid_definition;
}

// Returns the class that decides how the cluster reacts to `error`.
[[nodiscard]] StartErrorClass class_of(StartError error);
// Return the stable codes of docs/reference/states.md, which equal the names of the enumerators.
[[nodiscard]] std::string_view name_of(StartError error);
[[nodiscard]] std::string_view name_of(StartErrorClass error_class);

// The most recent failed start of one VM on one node.
struct FailedStart {
  StartError error = StartError::unrecognized;
  DisplayText message;      // the end of libvirt's message; may be empty
  Incarnation incarnation;  // of the node's daemon; the entry does not apply to a later daemon
  ClusterTime at;
  ClusterTime retry_at;     // the earliest time of the next attempt
  std::uint32_t count = 0;  // consecutive failures of this class on this node

  CLUSTERD_FIELDS(s.error, s.message, s.incarnation, s.at, s.retry_at, s.count);
  friend bool operator==(const FailedStart&, const FailedStart&) = default;
};

// The failed starts of one VM. They do not count against its restart policy.
struct StartFailures {
  std::optional<ClusterTime> since;  // first failure since the VM last ran; nullopt: none
  std::uint32_t attempts = 0;        // failed starts from `since` on
  NodeId last;                       // the node of the most recent failure
  FlatMap<NodeId, FailedStart> nodes;
  bool repaired = false;  // the node of the open start has been repaired since that start began

  CLUSTERD_FIELDS(s.since, s.attempts, s.last, s.nodes, s.repaired);
  friend bool operator==(const StartFailures&, const StartFailures&) = default;
};

}  // namespace clusterd
