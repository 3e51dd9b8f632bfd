#include "clusterd/engine/vm/readiness/needs.h"

#include <algorithm>

#include "clusterd/base/serialize.h"
#include "clusterd/engine/kernel/effective_domain.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/config/resources.h"
#include "clusterd/model/vm/need_notice.h"
#include "clusterd/notices/readiness.h"

namespace clusterd {
namespace {

constexpr const char* kMayBeActivated = "may_be_activated";
constexpr const char* kMirrorDetail = "mirror";

// Each change of the XML gives another need, so that all nodes check it again.
Need definition_need(const VmState& vm, const VmDeclaration& declaration) {
  Hasher hasher;
  write(hasher, declaration.domain.xml);
  write(hasher, vm.definition.changes);
  return {NeedKind::definition,
          vm.name,
          {{need_detail::kDigest, std::to_string(hasher.digest().value)}}};
}

}  // namespace

bool may_be_activated(const Need& need) {
  return need.details.contains(kMayBeActivated);
}

bool is_mirror_need(const Need& need) {
  return need.details.contains(kMirrorDetail);
}

Needs needs_of(const ClusterState& state, const VmState& vm) {
  Needs needs;
  const VmDeclaration* declaration = vm_declaration(state, vm);
  if (declaration == nullptr) return needs;
  const Configuration& config = state.config;
  const auto add = [&](Need need) {
    if (need.kind == NeedKind::definition) {
      need = definition_need(vm, *declaration);
    } else if (const std::string* mirror = mirror_at(config, need.name)) {
      need = {NeedKind::readable_path, need.name, {{kMirrorDetail, *mirror}}};
    } else if (need.name.starts_with('/')) {
      const PathActivation activation = path_activation(config, *declaration, need.name);
      if (activation == PathActivation::yes) return;
      if (activation == PathActivation::maybe) need.details[kMayBeActivated] = "yes";
    }
    needs.emplace(key_of(need), need);
  };
  const DomainFacts& domain = effective_domain(vm, *declaration);
  std::ranges::for_each(domain.needs, add);
  for (const auto& [key, device] : domain.devices) std::ranges::for_each(device.needs, add);
  for (const std::string& name : resources_of(config, *declaration)) {
    const auto resource = config.resources.find(name);
    if (resource == config.resources.end()) continue;
    if (const auto agent = parse_ocf_agent(resource->second.agent)) {
      const Need program{NeedKind::program, agent->path()};
      needs.emplace(key_of(program), program);
    }
  }
  return needs;
}

Digest needs_digest(const Needs& needs) {
  if (needs.empty()) return {};
  Hasher hasher;
  // An edit of the XML alone keeps the conclusions, until each node has validated it.
  for (const auto& [key, need] : needs) {
    if (need.kind != NeedKind::definition) write(hasher, key);
  }
  return hasher.digest();
}

Readiness readiness_on(const VmState& vm, NodeId node) {
  const VmReadiness& known = vm.readiness;
  if (known.needs == Digest{} || known.ready.contains(node)) return Readiness::ready;
  const NeedProblems& problems = known.unready.get(node);
  return problems.empty() ? Readiness::unknown : readiness_of(problems.front().cause);
}

Readiness disk_readiness(const ClusterState& state, const VmState& vm, NodeId node) {
  if (readiness_on(vm, node) == Readiness::ready) return Readiness::ready;
  Needs disks = needs_of(state, vm);
  std::erase_if(disks, [](const auto& need) { return !needs_same_storage(need.second); });
  if (disks.empty()) return Readiness::ready;
  const NeedProblems& problems = vm.readiness.unready.get(node);
  if (problems.empty()) return Readiness::unknown;
  for (const NeedProblem& problem : problems) {
    if (disks.contains(problem.need)) return readiness_of(problem.cause);
  }
  // A full list may omit a problem of a disk.
  return problems.size() < kMaxNeedProblems ? Readiness::ready : Readiness::unknown;
}

bool is_check_pending(const VmState& vm, NodeId node) {
  const VmReadiness& known = vm.readiness;
  return known.needs != Digest{} && !known.ready.contains(node) && !known.unready.contains(node);
}

std::optional<NodeId> reference_node(const VmState& vm) {
  const NodeId recorder = vm.readiness.storage.recorder.node;
  if (recorder != NodeId{}) return recorder;
  return vm.last_host ? std::optional(vm.last_host->node) : std::nullopt;
}

bool has_different_storage(const VmState& vm, NodeId node, Digest need) {
  return std::ranges::any_of(vm.readiness.unready.get(node), [&](const NeedProblem& problem) {
    return problem.need == need && problem.cause == CheckCause::different_storage;
  });
}

std::optional<Notice> different_storage_on(const ClusterState& state, const VmState& vm,
                                           NodeId node) {
  if (readiness_on(vm, node) != Readiness::different_storage) return std::nullopt;
  return notice::node_not_ready(node_name(state, node), describe_problems(state, vm, node).front());
}

Notice describe(const NeedProblem& problem, const Needs& needs, const VmState& vm) {
  const std::string& detail = problem.detail;
  const auto found = needs.find(problem.need);
  if (found == needs.end()) return notice::external_message(detail);  // from a saved status
  return describe_need(found->second, problem.cause, detail, vm.name);
}

std::vector<Notice> describe_problems(const ClusterState& state, const VmState& vm, NodeId node) {
  if (is_check_pending(vm, node)) return {notice::need_not_checked()};
  std::vector<Notice> notices;
  const NeedProblems& problems = vm.readiness.unready.get(node);
  if (problems.empty()) return notices;
  const Needs needs = needs_of(state, vm);
  for (const NeedProblem& problem : problems) {
    notices.push_back(describe(problem, needs, vm));
  }
  return notices;
}

}  // namespace clusterd
