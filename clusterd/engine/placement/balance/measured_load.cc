#include "clusterd/engine/placement/balance/measured_load.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/capacity.h"

namespace clusterd {
namespace {

using LoadPair = std::array<std::int64_t, 2>;

// The target of a relief must stay this far below the load that the source had. The migration
// cannot be reversed until the load has changed by as much.
constexpr std::int64_t kReliefMargin = 200'000;
// Migrations that only even out allocations leave the target this far below an overload.
constexpr std::int64_t kHeadroom = 100'000;
// Keeps a sum of four squares within 64 bits.
constexpr std::int64_t kMaxLoad = 1000 * std::int64_t{kWholeShare};

template <class T>
LoadPair pair_of(const T& value) {
  return {value.cpu, value.memory};
}

// Returns what the hardware can give to domains, in the units of MeasuredUse. Both are at least 1.
LoadPair physical_capacity(const ClusterState& state, NodeId id) {
  Resources total = state.nodes.at(id).facts.total;
  Resources reserved;
  if (const NodeDeclaration* declaration = node_declaration(state, id)) {
    total = declaration->capacity.value_or(total);
    reserved = declaration->host_reserved;
  }
  const auto positive = [](std::uint64_t n) { return static_cast<std::int64_t>(n == 0 ? 1 : n); };
  return {positive(saturating_sub(total.vcpus, reserved.vcpus)) * 1000,
          positive(saturating_sub(total.memory, reserved.memory) >> 20)};
}

std::int64_t load_share(std::int64_t amount, std::int64_t capacity) {
  return std::min(std::min<std::int64_t>(amount, UINT32_MAX) * kWholeShare / capacity, kMaxLoad);
}

LoadPair total_load(const MeasuredLoad::Node& node) {
  return {std::min(std::int64_t{node.use.cpu} + node.pressure.cpu, kMaxLoad),
          std::min(std::int64_t{node.use.memory} + node.pressure.memory, kMaxLoad)};
}

bool is_overloaded(const LoadPair& load) {
  return load[0] >= kOverloadAt[0] || load[1] >= kOverloadAt[1];
}

}  // namespace

Duration load_interval(const ClusterState& state) {
  const Duration window = state.config.cluster.balance.stabilization_window;
  return std::clamp(window / 20, Duration(1000), kLoadInterval);
}

void add_use(MeasuredUse& sum, const MeasuredUse& use) {
  sum.cpu += std::min(use.cpu, UINT32_MAX - sum.cpu);
  sum.memory += std::min(use.memory, UINT32_MAX - sum.memory);
}

std::optional<MeasuredUse> shared_use(const LoadSamples& samples, const VmId& vm,
                                      std::optional<NodeId> node, ClusterTime now) {
  std::optional<MeasuredUse> use;
  const auto read = [&](const ReceivedLoad& received) {
    if (received.expires <= now) return;
    const auto found = received.load.vms.find(vm);
    if (found == received.load.vms.end()) return;
    use = found->second;
    now = received.expires;
  };
  if (const auto own = node ? samples.find(*node) : samples.end(); own != samples.end()) {
    read(own->second);
  }
  if (use) return use;
  for (const auto& [sender, received] : samples) read(received);
  return use;
}

MeasuredLoad measured_load(const ClusterState& state, const LoadSamples& samples, ClusterTime now) {
  MeasuredLoad load;
  for (const auto& [node, received] : samples) {
    const Member* member = synced_member(state, node);
    if (received.expires <= now || member == nullptr) continue;
    MeasuredUse sum = received.load.undeclared;
    for (const auto& [id, vm] : state.vms.on(node)) {
      if (active_on(vm) != NodeBoot{node, member->boot}) continue;
      if (const auto use = shared_use(samples, id, node, now)) add_use(sum, load.vms[id] = *use);
    }
    const LoadPair capacity = physical_capacity(state, node);
    load.nodes[node] = {{static_cast<std::uint32_t>(load_share(sum.cpu, capacity[0])),
                         static_cast<std::uint32_t>(load_share(sum.memory, capacity[1]))},
                        received.load.pressure};
  }
  return load;
}

LoadReport report_load(const ClusterState& state, const MeasuredLoad& load) {
  LoadReport report;
  for (const auto& [id, node] : load.nodes) {
    report.nodes.push_back(
        {node_name(state, id), node.use, node.pressure, is_overloaded(total_load(node))});
  }
  for (const auto& [id, use] : load.vms) report.vms.push_back({state.vms.at(id).name, use});
  return report;
}

MeasuredLoad measured_load(const ClusterState& state, const LoadReport& report) {
  MeasuredLoad load;
  for (const LoadReport::Node& node : report.nodes) {
    for (const auto& [id, known] : state.nodes) {
      if (known.name == node.name) load.nodes[id] = {node.use, node.pressure};
    }
  }
  for (const LoadReport::Vm& vm : report.vms) {
    const auto declared = state.config.vms.find(vm.name);
    if (declared != state.config.vms.end()) load.vms[declared->second.domain.uuid] = vm.use;
  }
  return load;
}

LoadModel::LoadModel(const ClusterState& state, const MeasuredLoad& load) : measured_(load) {
  for (const auto& [id, node] : load.nodes) {
    nodes_[id] = {physical_capacity(state, id), total_load(node)};
  }
}

LoadModel::Pair LoadModel::size_on(const VmId& vm, NodeId from, const Node& on) const {
  const auto use = measured_.vms.find(vm);
  const auto source = measured_.nodes.find(from);
  if (use == measured_.vms.end() || source == measured_.nodes.end()) return {};
  Pair size = pair_of(use->second);
  for (std::size_t i = 0; i < size.size(); ++i) {
    const std::int64_t all = std::max<std::int64_t>(pair_of(source->second.use)[i], 1);
    const std::int64_t waiting = size[i] * pair_of(source->second.pressure)[i] / all;
    // Even an idle guest suffers on an overloaded node.
    size[i] = load_share(std::max<std::int64_t>(size[i] + waiting, 1), on.capacity[i]);
  }
  return size;
}

std::int64_t LoadModel::relief(const VmId& vm, NodeId from, NodeId to) const {
  const auto source = nodes_.find(from);
  if (source == nodes_.end() || !is_overloaded(source->second.load)) return 0;
  const auto target = nodes_.find(to);
  if (target == nodes_.end()) return 0;
  const Pair removed = size_on(vm, from, source->second);
  const Pair added = size_on(vm, from, target->second);
  std::int64_t gain = 0;
  for (std::size_t i = 0; i < added.size(); ++i) {
    const std::int64_t high = source->second.load[i];
    const std::int64_t low = target->second.load[i];
    const std::int64_t raised = low + added[i];
    if (high >= kOverloadAt[i] && raised + kReliefMargin <= high) {
      const std::int64_t lowered = std::max<std::int64_t>(high - removed[i], 0);
      gain += high * high - lowered * lowered + low * low - raised * raised;
    } else if (raised >= kOverloadAt[i]) {
      return 0;
    }
  }
  return std::max<std::int64_t>(gain, 0);
}

bool LoadModel::has_headroom(const VmId& vm, NodeId from, NodeId to) const {
  const auto target = nodes_.find(to);
  if (target == nodes_.end()) return true;
  const Pair added = size_on(vm, from, target->second);
  const Pair& load = target->second.load;
  return !is_overloaded({load[0] + added[0] + kHeadroom, load[1] + added[1] + kHeadroom});
}

std::optional<std::array<std::int64_t, 2>> LoadModel::load_of(NodeId node) const {
  const auto found = nodes_.find(node);
  return found == nodes_.end() ? std::nullopt : std::optional(found->second.load);
}

void LoadModel::migrate(const VmId& vm, NodeId from, NodeId to) {
  const auto shift = [&](NodeId id, std::int64_t sign) {
    const auto node = nodes_.find(id);
    if (node == nodes_.end()) return;
    const Pair size = size_on(vm, from, node->second);
    Pair& load = node->second.load;
    for (std::size_t i = 0; i < size.size(); ++i) {
      load[i] = std::clamp<std::int64_t>(load[i] + sign * size[i], 0, kMaxLoad);
    }
  };
  shift(from, -1);
  shift(to, 1);
}

}  // namespace clusterd
