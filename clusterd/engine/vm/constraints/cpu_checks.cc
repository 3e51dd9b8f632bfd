#include "clusterd/engine/vm/constraints/cpu_checks.h"

#include <array>
#include <cstdint>
#include <optional>
#include <set>
#include <string>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/engine/vm/constraints/cpu_features.h"
#include "clusterd/engine/vm/constraints/cpu_pools.h"
#include "clusterd/engine/vm/constraints/fitness.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"
#include "clusterd/model/vm/cpu.h"
#include "clusterd/model/vm/inventory.h"
#include "clusterd/notices/scheduler.h"

namespace clusterd::node_checks {
namespace {

// KVM emulates these on AMD. QEMU 10.1 no longer lists them there, but keeps them for the machine
// types of earlier versions (x-arch-cap-always-on), and so for every guest that has them.
constexpr std::uint32_t kQemuWithoutEmulatedFeatures = 10'001'000;
constexpr std::array kEmulatedOnAmd{"arch-capabilities", "gds-no",   "its-no",  "mds-no",
                                    "pschange-mc-no",    "rdctl-no", "rfds-no", "ssb-no",
                                    "skip-l1dfl-vmentry"};

CpuFeatureSet missing_features(const ClusterState& state, const CpuFeatureSet& needed,
                               const NodeState& target) {
  CpuFeatureSet missing;
  if (needed == target.cpu_features) return missing;
  missing = needed;
  missing.subtract(target.cpu_features);
  const HostFacts& facts = target.facts;
  if (!missing.empty() && facts.virt_type == "kvm" && facts.cpu_vendor == "AMD" &&
      facts.qemu_version >= kQemuWithoutEmulatedFeatures) {
    for (const char* name : kEmulatedOnAmd) {
      const auto known = state.cpu_feature_ids.find(name);
      if (known != state.cpu_feature_ids.end()) missing.erase(known->second);
    }
  }
  return missing;
}

bool are_known_to_differ(const std::string& one, const std::string& other) {
  return !one.empty() && !other.empty() && one != other;
}

// libvirt compares nothing for such a guest, which also depends on the model-specific registers and
// the address width of its processor.
bool is_other_processor(const HostFacts& from, const HostFacts& to) {
  const bool is_narrower = to.address_bits != 0 && to.address_bits < from.address_bits;
  return from.virt_type != "qemu" && !may_share_pool(from, to) &&
         (are_known_to_differ(from.cpu_signature, to.cpu_signature) || is_narrower);
}

// Requires the pool of the source for a CPU that is derived from the host's.
std::optional<Exclusion> check_pool(CpuMode mode, const NodeState& source,
                                    const PlacementNode& node, Detail detail) {
  if (!follows_host(mode) || may_share_pool(source.facts, node.state->facts)) return std::nullopt;
  return exclude(node.id, ExclusionKind::cpu, detail,
                 [&] { return notice::excluded_cpu_pool(source.name); });
}

}  // namespace

std::optional<Exclusion> check_cpu_features(const ClusterState& state, const ResolvedVm& vm,
                                            NodeId node, const NodeState& host, Detail detail) {
  if (host.cpu_features.empty()) return std::nullopt;
  std::set<std::string> missing;
  for (const std::string& name : vm.cpu_features) {
    if (!name.starts_with('-') && !has_cpu_feature(state, host.cpu_features, name)) {
      missing.insert(name);
    }
  }
  if (missing.empty()) return std::nullopt;
  return exclude(node, ExclusionKind::cpu, detail,
                 [&] { return notice::excluded_declared_cpu_features(missing); });
}

std::optional<Exclusion> running_guest_cpu(const PlacementVm& vm, const PlacementNode& node,
                                           Detail detail) {
  const auto id = vm.source();
  if (!id || *id == node.id) return std::nullopt;
  const ClusterState& state = vm.cluster();
  const NodeState& source = state.nodes.at(*id);
  const HostFacts& to = node.state->facts;
  // Under KVM, even a named model has the vendor of the host, and libvirt does not compare it.
  if (state.feature_level >= 4 && are_known_to_differ(source.facts.cpu_vendor, to.cpu_vendor) &&
      vm.rules().virt_type != "qemu") {
    return exclude(node.id, ExclusionKind::cpu, detail, [&] {
      return notice::excluded_other_cpu_vendor(source.facts.cpu_vendor, to.cpu_vendor);
    });
  }
  // A secondary derives its CPU from its own host, and must get exactly that of the primary.
  if (is_replicable(vm.state())) {
    return check_pool(vm.state().fault_tolerance->run->cpu, source, node, detail);
  }
  const auto& recorded = vm.state().definition.cpu;
  if (!follows_host(recorded ? recorded->mode : vm.rules().cpu.mode)) return std::nullopt;
  const RunningCpu cpu = running_cpu(state, vm.state(), *id);
  if (cpu.features.empty() || node.state->cpu_features.empty()) {
    return check_pool(cpu.mode, source, node, detail);
  }
  if (is_passed_through(cpu.mode) && is_other_processor(source.facts, to)) {
    return exclude(node.id, ExclusionKind::cpu, detail,
                   [&] { return notice::excluded_other_processor(source.name); });
  }
  const CpuFeatureSet missing = missing_features(state, cpu.features, *node.state);
  if (missing.empty()) return std::nullopt;
  return exclude(node.id, ExclusionKind::cpu, detail, [&] {
    return notice::excluded_running_cpu_features(cpu_feature_names(state, missing));
  });
}

}  // namespace clusterd::node_checks
