#include "clusterd/engine/vm/constraints/cpu_features.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/state.h"
#include "clusterd/model/vm/cpu.h"
#include "clusterd/model/vm/inventory.h"
#include "clusterd/model/vm/vm.h"

namespace clusterd {
namespace {

bool has_ids_for(const ClusterState& state, const std::set<std::string>& names) {
  const auto added = std::ranges::count_if(
      names, [&](const std::string& name) { return !state.cpu_feature_ids.contains(name); });
  return state.cpu_feature_ids.size() + static_cast<std::size_t>(added) <= kCpuFeatureLimit;
}

// If the ids are exhausted, the features are unknown. A part of them would hide what a guest needs.
CpuFeatureSet assign_ids(ClusterState& state, const std::set<std::string>& names) {
  CpuFeatureSet features;
  if (!has_ids_for(state, names)) return features;
  for (const std::string& name : names) {
    const CpuFeatureId next(static_cast<std::uint32_t>(state.cpu_feature_ids.size()));
    features.insert(state.cpu_feature_ids.try_emplace(name, next).first->second);
  }
  return features;
}

void record_guests_of(ClusterState& state, NodeId node) {
  std::vector<VmId> guests;
  for (const auto& [id, vm] : state.vms) {
    const bool is_here = vm.holders.size() == 1 && vm.holders.begin()->first.node == node;
    if (is_here && vm_declaration(state, vm) != nullptr) guests.push_back(id);
  }
  for (const VmId& id : guests) record_running_cpu(state, state.vms.at(id), node);
}

CpuFeatureSet features_at_start(const ClusterState& state, const VmDeclaration& vm, NodeId node) {
  CpuFeatureSet features = state.nodes.at(node).cpu_features;
  const auto remove = [&](const std::string& name) {
    const auto known = state.cpu_feature_ids.find(name);
    if (known != state.cpu_feature_ids.end()) features.erase(known->second);
  };
  remove("invtsc");  // libvirt lists it, but keeps it from a guest because it prevents migration
  for (const std::string& feature : vm.hardware.cpu_features) {
    if (feature.starts_with('-')) remove(feature.substr(1));
  }
  return features;
}

}  // namespace

bool follows_host(CpuMode mode) {
  return mode == CpuMode::host_model || is_passed_through(mode);
}

bool is_passed_through(CpuMode mode) {
  return mode == CpuMode::host_passthrough || mode == CpuMode::maximum;
}

bool has_cpu_feature(const ClusterState& state, const CpuFeatureSet& features,
                     const std::string& name) {
  const auto known = state.cpu_feature_ids.find(name);
  return known != state.cpu_feature_ids.end() && features.contains(known->second);
}

std::set<std::string> cpu_feature_names(const ClusterState& state, const CpuFeatureSet& features) {
  std::set<std::string> names;
  for (const auto& [name, id] : state.cpu_feature_ids) {
    if (features.contains(id)) names.insert(names.end(), name);
  }
  return names;
}

bool has_stored_cpu_features(const ClusterState& state, const NodeState& node,
                             const std::set<std::string>& names) {
  if (!has_ids_for(state, names)) return node.cpu_features.empty();
  return node.cpu_features.size() == names.size() &&
         std::ranges::all_of(names, [&](const std::string& name) {
           return has_cpu_feature(state, node.cpu_features, name);
         });
}

void store_facts(ClusterState& state, NodeId node, const HostFacts& facts) {
  NodeState& stored = state.nodes.at(node);
  if (state.feature_level >= 4 &&
      !has_stored_cpu_features(state, stored, facts.cpu_feature_names)) {
    if (!stored.cpu_features.empty()) record_guests_of(state, node);
    stored.cpu_features = assign_ids(state, facts.cpu_feature_names);
  }
  stored.facts = facts;
  stored.facts.cpu_feature_names.clear();
}

RunningCpu running_cpu(const ClusterState& state, const VmState& vm, NodeId node) {
  const auto& recorded = vm.definition.cpu;
  const VmDeclaration& declaration = *vm_declaration(state, vm);
  RunningCpu cpu = recorded.value_or(RunningCpu{declaration.domain.cpu.mode, node, {}});
  const bool is_outdated = is_passed_through(cpu.mode) && cpu.node != node;
  if (follows_host(cpu.mode) && (cpu.features.empty() || is_outdated)) {
    cpu.node = node;
    cpu.features = features_at_start(state, declaration, node);
  }
  return cpu;
}

void record_running_cpu(const ClusterState& state, VmState& vm, NodeId node) {
  if (state.feature_level >= 4) vm.definition.cpu = running_cpu(state, vm, node);
}

}  // namespace clusterd
