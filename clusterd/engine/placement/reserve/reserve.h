// Computes the reserve: how many simultaneous node failures the cluster has the capacity for (N+k).
//
// A set of nodes is recoverable if all guaranteed (not preemptible) VMs on it can start on the
// remaining nodes under every hard constraint. Preemptible VMs may be stopped for that. Other
// guaranteed VMs stay where they are, because a failover must not depend on a migration. Degraded
// mode (capacity.h) is not used, and neither is the memory margin of a node (margin.h).
//
// The computation is called a proof because it is exhaustive: for k = 1, 2, ... it enumerates all
// sets of k online nodes and solves one bin packing problem (packing.h) for each. Unlike slot
// counts or percentages, this accounts for fragmentation and affinity rules. It applies to the
// state after the current plan: a VM that is about to start counts on its planned node, and a VM
// without a node is ignored. The nodes of each failure domain (`reserve.failure_domains`) form one
// more set.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/engine/placement/reserve/remedy.h"
#include "clusterd/engine/placement/scheduler/packing_model.h"
#include "clusterd/model/api/report.h"

namespace clusterd {

// A set of nodes that is not recoverable, and a VM that could not be placed. `vm` is absent if the
// search reached its work limit.
struct Blocking {
  std::vector<NodeId> down;
  std::optional<VmId> vm;
  friend bool operator==(const Blocking&, const Blocking&) = default;
};

// Whether the loss of all nodes with one value of a label is recoverable.
struct DomainReserve {
  std::string label;
  std::string value;
  std::vector<NodeId> down;  // sorted
  PackingStatus status = PackingStatus::fits;
  std::optional<VmId> vm = {};  // set if the status is does_not_fit
  friend bool operator==(const DomainReserve&, const DomainReserve&) = default;
};

struct Reserve {
  std::uint32_t required = 0;
  // Every set of up to this many online nodes is recoverable. If `at_least` is set, this is a lower
  // bound, because not all larger sets were decided.
  std::uint32_t tolerated = 0;
  bool at_least = false;
  bool ok = false;  // proven: tolerated >= required, and every failure domain is recoverable
  Proof proof = Proof::exact;
  bool more_may_block = false;     // `blocking` may be incomplete
  std::vector<Blocking> blocking;  // sets of tolerated + 1 nodes; sorted, at most kMaxBlockingSets
  std::optional<Remedy> remedy;    // only if not `ok`, and if one was found
  std::vector<DomainReserve> domains = {};  // sorted by label and value

  // Returns whether `host_failures` is met, regardless of the failure domains.
  [[nodiscard]] bool covers_hosts() const { return tolerated >= required; }
  // Returns the first domain of the label that is not proven recoverable, or null.
  [[nodiscard]] const DomainReserve* failing_domain(const std::string& label) const;
  // Returns whether this tolerates fewer host failures than `before`, or does not tolerate the loss
  // of a failure domain that `before` does. Both must belong to the same configuration.
  [[nodiscard]] bool is_less_than(const Reserve& before) const;
  friend bool operator==(const Reserve&, const Reserve&) = default;
};

constexpr std::size_t kMaxBlockingSets = 8;

// The limits of the proof. They count packing steps, not time, so the result is reproducible.
struct ReserveEffort {
  std::uint64_t set_steps = kPackingSteps;  // for one set of nodes
  std::uint64_t all_steps = 200'000'000;    // for all sets together; about one second
  // Limits the check of more failures than are required. All sets of such a size are checked if
  // they displace at most this many VMs in total, and otherwise only the worst few. 0 checks none.
  std::uint64_t beyond = 20'000;
  std::uint64_t remedy_steps = 4'000'000;
};

// Returns the reserve of the state. Cannot fail.
[[nodiscard]] Reserve reserve_of(const ClusterState& state, ClusterTime now,
                                 const ReserveEffort& effort = {});

// Computes the reserve repeatedly as the state of one cluster changes. The prover caches the
// recovery plan of each set of nodes, and searches again only if that plan is no longer valid. The
// cache may decide a case that reserve_of() leaves unknown, so use reserve_of() if the result must
// depend on the state alone. States with equal epoch and configuration version must have equal
// configurations.
class ReserveProver {
 public:
  explicit ReserveProver(const ReserveEffort& effort = {}) : effort_(effort) {}

  [[nodiscard]] Reserve prove(const ClusterState& state, ClusterTime now);
  // The same for a caller that has the direct_nodes() of the placements of plan_vms() already.
  [[nodiscard]] Reserve prove(const ClusterState& state, ClusterTime now,
                              const std::map<VmId, NodeId>& planned);

 private:
  using Index = PackingModel::Index;
  // The target node of each VM that the failure of one set of nodes displaces. `vms` is sorted.
  struct Recovery {
    std::vector<Index> vms;
    std::vector<Index> targets;
    std::uint64_t round = 0;  // the last call of prove() that used it
  };
  struct SetResult {
    PackingStatus status = PackingStatus::fits;
    std::optional<VmId> vm;  // set if the status is does_not_fit
  };
  // The results for all sets of one size.
  struct Level {
    std::vector<Blocking> infeasible;
    std::vector<Blocking> unknown;
    bool complete = true;  // every set was checked
  };

  void renumber(const PackingModel& model);
  void drop_unused();
  [[nodiscard]] bool is_cached(const PackingModel& model, const std::vector<Index>& lost,
                               const std::vector<Index>& displaced);
  [[nodiscard]] SetResult evaluate(const PackingModel& model, const std::vector<Index>& lost);
  [[nodiscard]] Level prove_level(const PackingModel& model, const std::vector<Index>& nodes,
                                  std::uint32_t failures, std::uint64_t maximum);
  void prove_levels(const PackingModel& model, Reserve& reserve);
  void prove_domains(const ClusterState& state, const PackingModel& model, Reserve& reserve);
  [[nodiscard]] std::optional<Remedy> remedy(const ClusterState& state, const PackingModel& model,
                                             const Reserve& reserve);

  const ReserveEffort effort_;
  Epoch epoch_;  // configuration versions are only comparable within one epoch
  ConfigVersion version_;
  std::optional<PackingRules> rules_;  // derived from `version_`
  std::vector<VmId> vms_;              // the ids behind the indices in `cache_`
  std::vector<NodeId> nodes_;
  std::map<std::vector<Index>, Recovery> cache_;  // keyed by the sorted set of lost nodes
  std::uint64_t round_ = 0;
  std::uint64_t steps_ = 0;
};

}  // namespace clusterd
