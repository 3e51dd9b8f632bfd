// Identifier types. Reports and fencing confirmations refer to a boot, which is one run of a host's
// kernel: a boot that has ended (is "dead") never returns, but its machine can (protocol rule R16).
#pragma once

#include <compare>
#include <cstdint>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/flat_map.h"
#include "clusterd/base/strong_id.h"
#include "clusterd/base/uuid.h"

namespace clusterd {

using NodeId = StrongId<struct NodeIdTag, std::uint32_t>;  // Corosync's node id, never 0
using Epoch = StrongId<struct EpochTag>;        // grows with each view; 0: not initialized
using LogIndex = StrongId<struct LogIndexTag>;  // counts the applied log entries
// counts logged starts, stops, migrations of a VM
using Generation = StrongId<struct GenerationTag>;
using Incarnation = StrongId<struct IncarnationTag>;      // one run of a daemon, random, never 0
using ConfigVersion = StrongId<struct ConfigVersionTag>;  // counts accepted changes
using ClientId = StrongId<struct ClientIdTag>;            // one open request of a local client

// An identifier that is a UUID. The tag makes each kind of identifier a distinct type.
template <class Tag>
struct UuidId {
  Uuid uuid;

  CLUSTERD_FIELDS(s.uuid);
  [[nodiscard]] std::string str() const { return uuid.str(); }
  friend auto operator<=>(const UuidId&, const UuidId&) = default;
};
using BootId = UuidId<struct BootIdTag>;        // one boot of one machine
using MachineId = UuidId<struct MachineIdTag>;  // a machine, across all its boots
using ClusterId = UuidId<struct ClusterIdTag>;  // created by `init`
using VmId = UuidId<struct VmIdTag>;            // the libvirt domain's UUID

// One boot of a node. The state records VMs as running on a boot, not on a node.
struct NodeBoot {
  NodeId node;
  BootId boot;

  CLUSTERD_FIELDS(s.node, s.boot);
  friend auto operator<=>(const NodeBoot&, const NodeBoot&) = default;
};

// The epoch of the operations by which a fenced node destroys its own VMs. It is higher than any
// real epoch, so these operations supersede every logged one.
inline constexpr Epoch kCleanupEpoch{~std::uint64_t{0}};

// Identifies an operation by the position of its intent, the log entry that authorized it.
struct OpId {
  Epoch epoch;
  LogIndex index;

  CLUSTERD_FIELDS(s.epoch, s.index);
  // Returns "epoch.index", the form that all user interfaces show.
  [[nodiscard]] std::string str() const {
    return std::to_string(epoch.value) + "." + std::to_string(index.value);
  }
  friend auto operator<=>(const OpId&, const OpId&) = default;
};

}  // namespace clusterd
