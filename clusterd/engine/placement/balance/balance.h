// Automatic balancing (`cluster.balance`): decides when the coordinator carries out a recommended
// migration (rebalance.h) without an operator.
//
// One VM migrates at a time, and only after nodes, VMs and the configuration have been unchanged
// for a while (balance/balance_guard.h). Balancing migrations do not count as such changes.
// Balancing does not migrate a VM again until its cooldown has ended.
#pragma once

#include <optional>

#include "clusterd/engine/placement/balance/balance_guard.h"
#include "clusterd/engine/placement/balance/measured_load.h"
#include "clusterd/model/message.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns the next migration, or nullopt if none is beneficial or other work is pending. Checking
// that the migration keeps the failover reserve takes up to a few hundred milliseconds in a large
// cluster. Precondition: balance_blocker() returns no reason to block balancing.
[[nodiscard]] std::optional<MigrateVm> next_balance_migration(const ClusterState& state,
                                                              ClusterTime now,
                                                              const MeasuredLoad& load = {});

// Returns when the samples will reflect the last migration, or nullopt if they already do.
[[nodiscard]] std::optional<ClusterTime> load_settles_at(const ClusterState& state,
                                                         ClusterTime now);

}  // namespace clusterd
