// Pure queries for rolling upgrades (protocol rule R29, model/feature_level.h).
#pragma once

#include <cstdint>
#include <optional>

#include "clusterd/model/state.h"
#include "clusterd/notices/core.h"

namespace clusterd {

// Returns why the node's daemon should not be restarted now, or nullopt if it may be. A restart
// never stops VMs, but it can delay a recovery or abort an operation.
[[nodiscard]] std::optional<Notice> daemon_restart_blocker(const ClusterState& state, NodeId node);

// Returns notice::feature_level_too_low, with the nodes to upgrade, if the cluster's feature level
// is below `needed`. Otherwise returns nullopt.
[[nodiscard]] std::optional<Notice> upgrade_blocker(const ClusterState& state,
                                                    std::uint32_t needed);

// Returns the change with `on_daemon_death: auto`, the default, replaced by `alert` if the
// cluster's feature level lacks it. An older daemon could not decode the entry. Likewise gives
// migrations a timeout, and clears
// ChangeConfiguration::existed and VmDeclaration::filled_with.
[[nodiscard]] ChangeConfiguration with_supported_defaults(const ClusterState& state,
                                                          ChangeConfiguration change);

}  // namespace clusterd
