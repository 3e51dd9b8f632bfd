// Feature levels let daemons of different versions work together (protocol rule R29).
//
// A level defines the encoding and the meaning of the log. A daemon supports its own level and all
// lower ones. The cluster uses a level that every node supports, raises it when the last node has
// been upgraded (common_level in engine/cluster/membership), and never lowers it.
//
// To extend the replicated data, append the new members, declare their first level with `known_at`
// (base/serialize.h), and raise kFeatureLevel once per release. New messages, new enumerators and
// any change in what `apply` or its validation accepts must depend on state.feature_level. Notices
// and DisplayText may change freely. Hello, Ping, InstallView and NotifyFenced must not grow,
// because daemons that are too old receive them too. A daemon omits members above the cluster's
// level from its messages (codec/wire.h), and rejects a command that needs them
// (engine/kernel/upgrade.h).
#pragma once

#include <cstdint>

namespace clusterd {

// Level 2 added HealthPolicy::memory_dump. Level 3 added satellites, packed sets of nodes,
// fault-tolerant VMs, FenceDevice::dedicated_port and DissolvedPlan::confirmations. It also
// corrects three rules: a replica that leaves its plan gets a new lineage, the mirrors of a replica
// stay in use, and a declined fence is no query of the device. Level 4 added the records of
// what guests, hosts and backups have proven.
inline constexpr std::uint32_t kFeatureLevel = 4;

}  // namespace clusterd
