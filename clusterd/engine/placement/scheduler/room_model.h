// Translates a ClusterState into the layout on which the search for migrations works (moves.h).
//
// The layout shows the cluster after the operations in progress have ended, so that a plan for
// making room stays the same while its own migrations and the other starts are carried out.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "clusterd/engine/placement/packing/moves.h"
#include "clusterd/engine/placement/scheduler/relocations.h"

namespace clusterd {

// A VM that needs a node.
struct RoomRequest {
  VmId vm;
  Cause cause = Cause::desired;
  std::optional<NodeId> from;  // nullopt for a start
  bool live = false;           // it migrates live
  Gathering gathering{};       // for a repair
};

// Whether a model assumes that daemons and hypervisors return, and that their operations succeed.
enum class Outages : std::uint8_t { last, pass };

// Returns whether the node accepts VMs under that assumption.
[[nodiscard]] bool accepts_vms(const PlacementNode& node, Outages outages);

class RoomModel {
 public:
  using Index = BinLayout::Index;

  // The VMs in `pinned` are never migrated. The input must outlive the model. Takes O(VMs).
  RoomModel(const PlacementInput& input, std::set<VmId> pinned, Outages outages);

  [[nodiscard]] BinLayout& layout() { return layout_; }
  [[nodiscard]] const VmId& vm_of(Index item) const { return vms_[item]; }
  [[nodiscard]] NodeId node_of(Index bin) const { return input_.nodes[bin].id; }
  [[nodiscard]] Index bin_of(NodeId node) const;
  // Returns the VM that is migrating to make room, with the target on which the layout shows it.
  [[nodiscard]] const std::optional<Move>& open_move() const { return open_move_; }

  // Counts the VM on a node on which the plan has placed it, and returns the new item. If it is
  // `imminent`, it no longer counts where it was. Otherwise it counts on both nodes, and is pinned.
  Index arrive(const RoomRequest& request, NodeId node, bool imminent);
  // Stops counting the VM on any node.
  void remove(const VmId& vm);

  // Returns the goal of placing the VM, with those members of its affinity group that have to
  // accompany it. `blocked` has all VMs that need room.
  [[nodiscard]] MoveGoal goal(const RoomRequest& request, const std::set<VmId>& blocked);
  // Returns the migrations that make room for the goal; see find_moves(). It uses VMs whose last
  // migration has failed only if it finds no plan without them.
  [[nodiscard]] std::optional<MovePlan> search(const MoveGoal& goal, std::uint64_t& steps);
  // Returns the migrations that make room for all goals together; see find_joint_moves(). It never
  // uses a VM whose last migration has failed.
  [[nodiscard]] std::optional<JointPlan> search(const std::vector<JointGoal>& goals,
                                                std::size_t max_moves, std::uint64_t& steps);

 private:
  [[nodiscard]] bool has_failed(Index item) const;
  [[nodiscard]] const std::vector<Index>& known_destinations(Index item);
  [[nodiscard]] bool is_available(const NodeBoot& host) const;
  [[nodiscard]] bool is_progressing(const VmOperation& operation) const;
  [[nodiscard]] bool is_movable(const VmId& id, const VmState& vm) const;
  [[nodiscard]] Resources size_of(const RoomRequest& request) const;
  void read_vm(const VmId& id, const VmState& vm);
  Index add(const VmId& id, const Resources& size, Index bin, bool movable);
  Index partition(const std::string& label);
  // Returns the VMs that need one node together, and the bins to which their group ties them.
  [[nodiscard]] std::pair<std::vector<VmId>, std::set<Index>> party_of(
      const RoomRequest& request, const std::set<VmId>& blocked) const;
  // Returns the bins that the VM's own constraints allow, regardless of other VMs.
  [[nodiscard]] std::vector<Index> eligible_bins(const RoomRequest& request) const;
  [[nodiscard]] std::vector<Index> destinations(Index item) const;

  const PlacementInput& input_;
  const std::set<VmId> pinned_;
  const Outages outages_;
  BinLayout layout_;
  std::vector<VmId> vms_;                     // by item
  std::multimap<VmId, Index> items_;          // a VM may count on several nodes
  std::map<std::string, Index> partitions_;   // by label
  std::map<Index, std::vector<Index>> bins_;  // the results of destinations()
  std::optional<Move> open_move_;
};

}  // namespace clusterd
