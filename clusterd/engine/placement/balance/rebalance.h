// Recommends live migrations that improve the placement of running VMs. `clusterctl rebalance` and
// automatic balancing (balance.h) carry them out.
//
// The algorithm is a greedy local search that minimizes these costs, most important first:
// 1. Violated `prefer` rules, including the position in `prefer.nodes`.
// 2. VMs on spare nodes, which should stay empty.
// 3. The measured load of overloaded nodes (measured_load.h), as far as there are fresh samples.
// 4. Load imbalance: the sum of the squared memory and vCPU allocations of the worker nodes. The
//    squares make one node at 90 % more expensive than two at 45 %.
// A migration must improve the most important cost that it changes, and must satisfy all hard
// constraints. It must not reduce the number of node failures that the reserve (reserve.h) covers.
//
// The search cannot oscillate, because every step lowers a cost that has a lower bound. A migration
// for load alone must also gain more than kMigrationCost, which provides hysteresis.
#pragma once

#include <cstdint>
#include <vector>

#include "clusterd/engine/placement/balance/measured_load.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/model/api/report.h"

namespace clusterd {

struct Recommendation {
  PlannedMigration migration;
  RebalanceReason reason = RebalanceReason::load;
  friend bool operator==(const Recommendation&, const Recommendation&) = default;
};

// Utilizations are in millionths.
struct RebalanceRules {
  std::size_t max_migrations = 16;
  // Load is balanced only while the most and the least loaded node differ by at least this much.
  std::uint32_t threshold = 200'000;
  std::size_t max_proofs = 256;  // the total number of candidates to check against the reserve
  ReserveEffort effort;          // for each of these checks
  // Set for automatic balancing. VMs in cooldown or due for failback are then skipped, and so is
  // any migration after which the reserve cannot be determined within the work limit.
  bool unattended = false;
};

// Two equal nodes must differ by the VM's size plus this utilization (5 %) to justify a migration.
constexpr std::uint64_t kMigrationCost = 50'000;

struct Rebalance {
  std::optional<Notice> blocked_by;        // why no VM may be migrated now
  std::vector<Recommendation> migrations;  // each is valid once the earlier ones have completed
  // The difference in utilization between the most and the least loaded worker node, in millionths.
  // It is the larger one of the allocated and the measured difference.
  std::uint32_t spread_before = 0;
  std::uint32_t spread_after = 0;
  friend bool operator==(const Rebalance&, const Rebalance&) = default;
};

// Returns the recommended migrations. A candidate VM runs on exactly one node, is meant to run,
// allows live migration and is in no affinity group, because the group would be split meanwhile.
// Nothing is recommended while a node is lost or starts are blocked. Takes O(migrations * VMs *
// nodes), plus one reserve proof for each candidate that is tried.
[[nodiscard]] Rebalance rebalance(const ClusterState& state, ClusterTime now,
                                  const RebalanceRules& rules = {}, const MeasuredLoad& load = {});

// Returns the result with names instead of ids. `state` is the one that rebalance() was given.
[[nodiscard]] RebalanceReport report_rebalance(const ClusterState& state,
                                               const Rebalance& rebalance);

}  // namespace clusterd
