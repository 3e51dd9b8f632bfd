#include "clusterd/engine/moves.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "clusterd/engine/cpu_pools.h"
#include "clusterd/engine/hold.h"
#include "clusterd/engine/io_errors.h"
#include "clusterd/engine/queries.h"

namespace clusterd {
namespace {

// A running guest keeps the CPU that it was started with. One that was started as the host's own
// needs a host of the same kind; a named model needs a host that has it, as its start did.
bool keeps_cpu(const ResolvedVm& rules, const HostFacts& from, const HostFacts& to) {
  switch (rules.cpu.mode) {
    case CpuMode::none:
    case CpuMode::custom:
      return true;
    case CpuMode::host_model:
    case CpuMode::host_passthrough:
    case CpuMode::maximum:
      return may_share_pool(from, to);
  }
  return false;
}

// One VM on its way out.
struct Mover {
  Move move;
  ResolvedVm rules;
  std::optional<NodeId> to;  // only there
};

// Those who must be with it, and leave the same host, tie it to nothing. Who stays does.
void uproot(PlacementInput& input, const VmId& vm, NodeId from, const std::set<VmId>& leaving) {
  for (const VmId& other : input.relations.of(vm).group) {
    if (!leaving.contains(other)) continue;
    if (input.state.vms.at(other).holders.begin()->first.node == from) {
      input.whereabouts.leaves(other);
    }
  }
}

// `leaving`: all who are on their way out of some host.
std::variant<Chosen, NoCandidate> find_place(PlacementInput& input, const Mover& mover,
                                             const std::set<VmId>& leaving, DiskBrakes& disks) {
  const Move& move = mover.move;
  const HostFacts& here = input.state.nodes.at(move.from.node).facts;
  const std::vector<PlacementNode> nodes = input.nodes;
  FlatSet<NodeId> diskless;
  if (move.cause == Cause::io_error) {
    diskless = disks.failing(move.vm, move.from.node);
  }
  for (PlacementNode& node : input.nodes) {
    if (node.id == move.from.node) {
      node.excluded = Exclusion{node.id, ExclusionKind::move, "it leaves this host"};
    } else if (mover.to && node.id != *mover.to) {
      node.excluded = Exclusion{node.id, ExclusionKind::move,
                                "it is to go to " + node_name(input.state, *mover.to)};
    } else if (!node.excluded && diskless.contains(node.id)) {
      node.excluded =
          Exclusion{node.id, ExclusionKind::requires_, "a guest there has lost its disk, too"};
    } else if (!node.excluded && move.live && !keeps_cpu(mover.rules, here, node.state->facts)) {
      node.excluded = Exclusion{node.id, ExclusionKind::cpu,
                                "a guest that runs on " + node_name(input.state, move.from.node) +
                                    "'s CPU cannot go on here"};
    }
  }
  uproot(input, move.vm, move.from.node, leaving);
  StartDemand demand;
  demand.vm = move.vm;
  demand.cause = move.cause;
  auto place = clusterd::place(input, demand);
  input.nodes = nodes;
  if (auto* none = std::get_if<NoCandidate>(&place)) {
    std::erase_if(none->excluded,
                  [](const Exclusion& one) { return one.kind == ExclusionKind::move; });
  }
  return place;
}

// ---- who leaves ----------------------------------------------------------------------------

// The host that it had to leave is well again, and it is declared to return there.
std::optional<NodeId> returns_to(const ClusterState& state, const VmState& vm, NodeId from,
                                 ClusterTime now) {
  const auto& home = vm.moving.home;
  const VmDeclaration* declaration = home && *home != from ? vm_declaration(state, vm) : nullptr;
  if (declaration == nullptr) return std::nullopt;
  const Failback* failback = said(state.config, *declaration, &VmPolicy::failback);
  if (failback == nullptr || *failback != Failback::automatic) return std::nullopt;
  if (node_exclusion(state, *home, now) || quarantined_until(state.nodes.at(*home), now)) {
    return std::nullopt;
  }
  return home;
}

// Its disk cannot be reached from its host, but maybe from another one.
bool flees(DiskBrakes& disks, const VmId& id, const VmState& vm, const Host& host, ClusterTime now,
           std::optional<ClusterTime>& next, bool& alone) {
  if (vm.holders.at(host).state != DomainState::paused_io_error || vm.next_stop > now) return false;
  const DiskBrake brake = disks.of(id, host);
  if (brake.next) sooner(next, *brake.next);
  if (!brake.reason.empty() || (brake.alone && alone)) return false;
  alone = alone || brake.alone;
  return true;
}

// `alone`: a guest that goes before all others is among the movers.
std::optional<Mover> mover(const ClusterState& state, const VmId& id, const VmState& vm,
                           ClusterTime now, DiskBrakes& disks, std::optional<ClusterTime>& next,
                           bool& alone) {
  if (vm.operation || vm.leftover || vm.restart_ordered || !should_run(vm) ||
      vm.holders.size() != 1 || is_migrating_out(vm)) {
    return std::nullopt;
  }
  const auto& [host, sighting] = *vm.holders.begin();
  const Member* member = synced_member(state, host.node);
  const bool here = member != nullptr && member->boot == host.boot && member->inventory_done &&
                    is_active(sighting.state);
  const bool drained = state.nodes.at(host.node).maintenance;
  const bool fleeing = here && flees(disks, id, vm, host, now, next, alone);
  const std::optional<NodeId> home = returns_to(state, vm, host.node, now);
  if (!here || !(vm.moving.ordered || drained || home || fleeing)) return std::nullopt;
  auto rules = resolved(state, vm);
  if (!rules) return std::nullopt;
  if (fleeing) return Mover{{id, host, Cause::io_error, false, {}}, std::move(*rules), {}};
  Mover result{{id, host, Cause::maintenance, rules->migration != MigrationPolicy::restart, {}},
               std::move(*rules),
               {}};
  if (vm.moving.ordered) {
    result.move.cause = Cause::move_order;
    result.to = vm.moving.to;
    // Who must leave does not wait for a host that is lost.
    if (drained && result.to && node_exclusion(state, *result.to, now)) result.to.reset();
  } else if (!drained) {
    if (result.rules.migration != MigrationPolicy::live) return std::nullopt;
    result.to = home;
    result.move.cause = Cause::failback;
  }
  return result;
}

// Why it stays, whatever place there is; empty: it need not.
std::string tie(const VmState& vm, const Mover& mover) {
  if (mover.move.cause == Cause::io_error) return {};  // it is stopped as it stands
  if (mover.rules.migration == MigrationPolicy::never) {
    return "it is declared to stay (migration: never)";
  }
  const DomainState state = vm.holders.begin()->second.state;
  if (state == DomainState::running) return {};
  const std::string paused = pause_reason(state);
  return paused.empty() ? "its guest is shutting down" : paused;
}

// ---- the plan ------------------------------------------------------------------------------

// Smaller goes earlier.
auto key(const Mover& one) {
  return std::tuple(one.move.cause != Cause::move_order, ~std::uint64_t{one.rules.priority},
                    ~one.rules.size.memory, one.move.vm);
}

class Removal {
 public:
  Removal(const ClusterState& state, ClusterTime now)
      : state_(state), now_(now), disks_(state, now) {}

  MovePlan run() {
    bool alone = false;
    for (const auto& [id, vm] : state_.vms) {
      count(vm);
      if (auto one = mover(state_, id, vm, now_, disks_, plan_.next, alone)) {
        movers_.push_back(std::move(*one));
      }
    }
    if (movers_.empty()) return std::move(plan_);
    std::sort(movers_.begin(), movers_.end(),
              [](const Mover& a, const Mover& b) { return key(a) < key(b); });
    for (const Mover& one : movers_) {
      if (tie(state_.vms.at(one.move.vm), one).empty()) leaving_.insert(one.move.vm);
    }
    PlacementInput input(state_, now_);
    for (Mover& one : movers_) {
      decide(input, one);
      plan_.moves.push_back(std::move(one.move));
    }
    return std::move(plan_);
  }

 private:
  // Moves under way, on both of their hosts. Of one whose daemon is gone nobody knows when it ends.
  void count(const VmState& vm) {
    if (!vm.operation || !is_move(vm.operation->kind) || vm.operation->unknown) return;
    if (synced_member(state_, vm.operation->executor.node) == nullptr) return;
    ++busy_[vm.operation->executor.node];
    if (vm.operation->target != vm.operation->executor) ++busy_[vm.operation->target->node];
  }

  [[nodiscard]] std::string full(NodeId node) const {
    const auto& limit = state_.config.cluster.parallel_migrations_per_node;
    const auto busy = busy_.find(node);
    if (!limit || busy == busy_.end() || busy->second < *limit) return {};
    return node_name(state_, node) + " takes part in " + std::to_string(busy->second) +
           " moves already (parallel_migrations_per_node)";
  }

  void decide(PlacementInput& input, Mover& one) {
    const VmState& vm = state_.vms.at(one.move.vm);
    if (std::string reason = tie(vm, one); !reason.empty()) {
      one.move.result = NoCandidate{std::move(reason), {}};
      return;
    }
    auto place = find_place(input, one, leaving_, disks_);
    if (auto* none = std::get_if<NoCandidate>(&place)) {
      one.move.result = std::move(*none);
      return;
    }
    const NodeId to = std::get<Chosen>(place).node;
    input.take(one.move.vm, one.rules.size, to);
    std::string wait = full(one.move.from.node);
    if (wait.empty()) wait = full(to);
    if (vm.moving.next > now_ && one.move.cause != Cause::io_error) {
      sooner(plan_.next, vm.moving.next);
      wait = vm.moving.problem.empty()
                 ? "it moves when its host has been well for a while"
                 : "its last move failed (" + vm.moving.problem + "): the next try follows";
    }
    if (!wait.empty()) {
      one.move.result = Waits{to, WaitKind::held, std::move(wait), {}};
      return;
    }
    ++busy_[one.move.from.node];
    ++busy_[to];
    one.move.result = Chosen{to};
  }

  const ClusterState& state_;
  ClusterTime now_;
  DiskBrakes disks_;
  std::vector<Mover> movers_;
  std::set<VmId> leaving_;
  FlatMap<NodeId, std::uint32_t> busy_;
  MovePlan plan_;
};

}  // namespace

namespace {

// An order moves all who must be with this one, if they can.
std::set<VmId> companions(const PlacementInput& input, const Mover& first) {
  std::set<VmId> all;
  for (const VmId& id : input.relations.of(first.move.vm).group) {
    const auto known = input.state.vms.find(id);
    if (known == input.state.vms.end()) continue;
    const VmState& vm = known->second;
    auto rules = resolved(input.state, vm);
    if (!rules || !should_run(vm) || vm.holders.size() != 1) continue;
    if (tie(vm, Mover{first.move, std::move(*rules), {}}).empty()) all.insert(id);
  }
  return all;
}

}  // namespace

MovePlan plan_moves(const ClusterState& state, ClusterTime now) {
  return Removal(state, now).run();
}

std::variant<Chosen, NoCandidate> destination(const ClusterState& state, const VmId& vm,
                                              std::optional<NodeId> to, ClusterTime now) {
  const VmState& known = state.vms.at(vm);
  auto rules = resolved(state, known);
  if (!rules) return NoCandidate{"it is not declared", {}};
  const bool live = rules->migration != MigrationPolicy::restart;
  const Mover one{{vm, *active_on(known), Cause::move_order, live, {}}, std::move(*rules), to};
  if (std::string reason = tie(known, one); !reason.empty()) {
    return NoCandidate{std::move(reason), {}};
  }
  PlacementInput input(state, now);
  DiskBrakes disks(state, now);
  return find_place(input, one, companions(input, one), disks);
}

}  // namespace clusterd
