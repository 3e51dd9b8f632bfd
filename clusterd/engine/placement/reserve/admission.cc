#include "clusterd/engine/placement/reserve/admission.h"

#include <algorithm>
#include <set>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/placement/reserve/blocking_cause.h"
#include "clusterd/engine/placement/reserve/reserve.h"
#include "clusterd/engine/placement/scheduler/plan_vms.h"
#include "clusterd/engine/vm/constraints/constraints.h"
#include "clusterd/engine/vm/constraints/margin.h"
#include "clusterd/engine/vm/devices/devices.h"
#include "clusterd/engine/vm/readiness/uplinks.h"
#include "clusterd/model/config/annotations.h"
#include "clusterd/model/config/labels.h"
#include "clusterd/model/config/mirror_queries.h"
#include "clusterd/model/config/relations.h"
#include "clusterd/model/config/vm_selectors.h"
#include "clusterd/notices/reserve.h"

namespace clusterd {
namespace {

// These functions clear the keys that cannot affect the reserve. They list the irrelevant keys so
// that a newly added key is relevant by default.
ClusterSettings relevant(ClusterSettings settings) {
  const ClusterSettings defaults;
  settings.name.clear();
  settings.admission = defaults.admission;
  settings.on_quorum_loss = defaults.on_quorum_loss;
  settings.reserve_power_loss = defaults.reserve_power_loss;
  settings.on_daemon_death = defaults.on_daemon_death;
  settings.parallel_starts_per_node = defaults.parallel_starts_per_node;
  settings.parallel_migrations_per_node = defaults.parallel_migrations_per_node;
  settings.min_healthy_percent = defaults.min_healthy_percent;
  settings.startup_wait = defaults.startup_wait;
  settings.after_fence = defaults.after_fence;
  settings.drain_on_shutdown = defaults.drain_on_shutdown;
  settings.confirm_power_off = defaults.confirm_power_off;
  settings.timers = defaults.timers;
  settings.max_fences_per_hour = defaults.max_fences_per_hour;
  settings.priority_delay = defaults.priority_delay;
  settings.balance = defaults.balance;
  settings.time_zone.clear();
  settings.utc_offsets.clear();
  return without_annotations(settings);
}

NodeDeclaration relevant(NodeDeclaration node) {
  node.fencing.clear();
  node.mirroring.reset();
  return without_annotations(node);
}

std::vector<std::string> relevant(const MirrorDeclaration& mirror) {
  return mirror.nodes;
}

VmPolicy relevant(VmPolicy policy) {
  policy.failback.reset();
  policy.start_after.reset();
  policy.restart.reset();
  policy.shutdown_timeout.reset();
  policy.migration.reset();
  policy.health.reset();
  policy.rto.reset();
  policy.hardware.reset();
  return without_annotations(policy);
}

VmDeclaration relevant(VmDeclaration vm) {
  vm.policy = relevant(vm.policy);
  vm.domain.xml = Digest{};
  vm.domain.devices.clear();
  // Of the writable disks, only mirrors restrict the placement, and they are compared separately.
  for (const auto& [key, device] : Signatures(vm.domain.signatures)) {
    if (device.written) vm.domain.signatures.erase(key);
  }
  vm.domain.settings.clear();
  vm.disk_sizes.clear();
  vm.hardware = {};
  vm.inherited.clear();
  return vm;
}

// Appends the path of every object that was added, removed or changed in a relevant way.
template <class Table>
void differences(const std::string& section, const Table& before, const Table& after,
                 std::vector<std::string>& paths) {
  for (const auto& [name, value] : after) {
    const auto old = before.find(name);
    if (old != before.end() && old->second == value) continue;
    if (old != before.end() && relevant(old->second) == relevant(value)) continue;
    paths.push_back(section + "." + name);
  }
  for (const auto& [name, value] : before) {
    if (!after.contains(name)) paths.push_back(section + "." + name);
  }
}

// Labels are not relevant by themselves, but they decide which VMs a selector matches.
bool selects_other_vms(const Configuration& before, const Configuration& after) {
  return has_vm_selectors(after) && Relations(before).all() != Relations(after).all();
}

// Returns a warning if the reserve cannot be evaluated yet: a node is about to become available, or
// has not reported its capacity.
std::optional<Notice> unknown_capacity(const ClusterState& state, ClusterTime now) {
  const std::uint32_t required = state.config.cluster.reserve_host_failures;
  for (const auto& [id, member] : state.view.members()) {
    const bool pending = member.phase == MemberPhase::synced && !member.inventory_done;
    if (pending || member.phase == MemberPhase::joining) {
      return notice::admission_inventory_pending(required, node_name(state, id));
    }
    if (!node_exclusion(state, id, now) && capacity_of(state, id).memory == 0) {
      return notice::admission_capacity_unknown(required, node_name(state, id));
    }
  }
  return std::nullopt;
}

// Creates a notice of this type for the `requirement` that the failure of `set` breaks. It has the
// cause, and the computed remedy or else a general one.
template <class Requirement>
Notice describe_failure(const NoticeType<3>& type, const Requirement& requirement,
                        const ClusterState& state, const Reserve& reserve, const Blocking& set,
                        ClusterTime now) {
  const auto remedy = reserve.remedy ? std::optional(reserve.remedy->advice) : std::nullopt;
  if (!set.vm) return type(requirement, notice::reserve_undecided(), remedy);
  const BlockingCause found = explain_blocking(state, set.down, *set.vm, now);
  return type(requirement, found.cause, remedy.value_or(found.advice));
}

Notice describe_broken(const NoticeType<3>& type, const ClusterState& state, const Reserve& reserve,
                       ClusterTime now) {
  const Blocking first = reserve.blocking.empty() ? Blocking{} : reserve.blocking.front();
  return describe_failure(type, reserve.required, state, reserve, first, now);
}

// Admission runs on the event loop, and a daemon that acknowledges log entries too late must exit
// and rejoin (R13). Computing the reserve may therefore take only a few hundred milliseconds.
constexpr ReserveEffort effort(std::uint64_t remedy_steps) {
  return {.all_steps = 50'000'000, .beyond = 0, .remedy_steps = remedy_steps};
}

// Returns the reserve that the state has if `required` failures must be tolerated.
Reserve reserve_with(ClusterState state, std::uint32_t required, ClusterTime now,
                     const ReserveEffort& effort) {
  state.config.cluster.reserve_host_failures = required;
  return reserve_of(state, now, effort);
}

// Returns whether the change lets a VM start again that should run, but whose disks were unsafe.
bool repairs_disks(const ClusterState& before, const ClusterState& after) {
  return std::ranges::any_of(before.vms, [&](const auto& entry) {
    const auto& [id, vm] = entry;
    if (!should_run(vm) || !disk_blocker(before, id, vm)) return false;
    const auto repaired = after.vms.find(id);
    return repaired != after.vms.end() && should_run(repaired->second) &&
           !disk_blocker(after, id, repaired->second);
  });
}

bool is_enforced(const ClusterState& before, const ClusterState& after) {
  return after.config.cluster.admission == Admission::enforce && !repairs_disks(before, after);
}

bool adds_or_enlarges_vm(const Configuration& before, const Configuration& after) {
  return std::ranges::any_of(after.vms, [&](const auto& entry) {
    const auto old = before.vms.find(entry.first);
    return old == before.vms.end() ||
           size_of(after, entry.second).memory > size_of(before, old->second).memory;
  });
}

// A soft limit lowers the reserve, but a recovery exceeds it rather than leave a VM down.
bool has_soft_limits(const ClusterState& state) {
  return largest_margin(state) != MemoryMargin{} ||
         std::ranges::any_of(state.vms,
                             [](const auto& vm) { return has_uneven_uplinks(vm.second); });
}

ClusterState without_soft_limits(const ClusterState& state) {
  ClusterState copy = state;
  for (auto& [id, node] : copy.nodes) node.facts.margin = {};
  for (const auto& [id, vm] : state.vms) {
    if (has_uneven_uplinks(vm)) copy.vms.at(id).readiness.uplinks.clear();
  }
  copy.settle();
  return copy;
}

// Evaluates a change after which `reserve` does not cover `host_failures`.
std::optional<AdmissionDenial> check_hosts(const ClusterState& before, const ClusterState& after,
                                           const Reserve& reserve, bool may_reject,
                                           ClusterTime now) {
  const std::uint32_t had = before.config.cluster.reserve_host_failures;
  const std::uint32_t wanted = after.config.cluster.reserve_host_failures;
  // Raising the requirement is always allowed, so that the operator can see what is missing. Only
  // the previously required reserve is enforced.
  const std::uint32_t promised = std::min(had, wanted);
  const Reserve kept =
      promised == wanted ? reserve : reserve_with(after, promised, now, effort(1'000'000));
  if (!kept.covers_hosts() && reserve_with(before, promised, now, effort(0)).covers_hosts()) {
    const bool rejects = may_reject && is_enforced(before, after);
    const auto& type = rejects ? notice::admission_denied : notice::admission_reserve_broken;
    return AdmissionDenial{describe_broken(type, after, kept, now), rejects};
  }
  if (wanted <= had) return std::nullopt;
  return AdmissionDenial{
      describe_broken(notice::admission_reserve_not_reached, after, reserve, now), false};
}

// Evaluates a change after which `reserve` does not cover every domain of these labels.
std::optional<AdmissionDenial> check_failure_domains(const ClusterState& before,
                                                     const ClusterState& after,
                                                     const Reserve& reserve,
                                                     const std::set<std::string>& labels,
                                                     bool may_reject, ClusterTime now) {
  const auto describe_domain = [&](const NoticeType<3>& type, const std::string& label) {
    const DomainReserve& domain = *reserve.failing_domain(label);
    return describe_failure(type, label + "=" + domain.value, after, reserve,
                            {domain.down, domain.vm}, now);
  };
  const Reserve previous = reserve_with(before, 0, now, effort(0));
  std::optional<AdmissionDenial> warning;
  for (const std::string& label : labels) {
    if (!before.config.cluster.reserve_failure_domains.contains(label)) {
      warning = {describe_domain(notice::admission_domain_not_reached, label), false};
    } else if (previous.failing_domain(label) == nullptr) {
      const bool rejects = may_reject && is_enforced(before, after);
      const auto& type =
          rejects ? notice::admission_domain_denied : notice::admission_domain_broken;
      return AdmissionDenial{describe_domain(type, label), rejects};
    }
  }
  return warning;
}

// The requirements that a state does not meet.
struct Shortage {
  Reserve reserve;
  bool lacks_hosts = false;
  std::set<std::string> labels;
};

std::optional<Shortage> find_shortage(const ClusterState& after, ClusterTime now,
                                      const VmPlan* plan = nullptr) {
  const std::uint32_t wanted = after.config.cluster.reserve_host_failures;
  // With too few nodes, no rejection could keep the reserve. Configuration checks warn about that.
  const bool hosts = wanted != 0 && after.config.nodes.size() > wanted;
  std::set<std::string> labels = after.config.cluster.reserve_failure_domains;
  std::erase_if(labels,
                [&](const auto& one) { return failure_domains(after.config, one).size() < 2; });
  if (!hosts && labels.empty()) return std::nullopt;
  ReserveProver prover(effort(1'000'000));
  const Reserve reserve = plan == nullptr
                              ? prover.prove(after, now)
                              : prover.prove(after, now, direct_nodes(plan->placements));
  const bool lacks_hosts = hosts && !reserve.covers_hosts();
  std::erase_if(labels, [&](const auto& one) { return reserve.failing_domain(one) == nullptr; });
  if (!lacks_hosts && labels.empty()) return std::nullopt;
  return Shortage{reserve, lacks_hosts, std::move(labels)};
}

// Each requirement is enforced by itself, so that an unreachable one does not disable the others.
std::optional<AdmissionDenial> check_shortage(const ClusterState& before, const ClusterState& after,
                                              const Shortage& shortage, bool may_reject,
                                              ClusterTime now) {
  const auto& [reserve, lacks_hosts, labels] = shortage;
  auto for_hosts =
      lacks_hosts ? check_hosts(before, after, reserve, may_reject, now) : std::nullopt;
  if (labels.empty() || (for_hosts && for_hosts->rejects)) return for_hosts;
  auto for_domains = check_failure_domains(before, after, reserve, labels, may_reject, now);
  return for_domains ? for_domains : for_hosts;
}

}  // namespace

std::optional<std::string> find_reserve_change(const Configuration& before,
                                               const Configuration& after) {
  const std::string reserve = "cluster.reserve";
  if (relevant(before.cluster) != relevant(after.cluster)) return reserve;
  std::vector<std::string> paths;
  differences("nodes", before.nodes, after.nodes, paths);
  differences("profiles", before.profiles, after.profiles, paths);
  differences("mirrors", before.mirrors, after.mirrors, paths);
  const auto compare = [&](const std::string& name, const VmDeclaration* old,
                           const VmDeclaration* changed) {
    if (old != nullptr && changed != nullptr && relevant(*old) == relevant(*changed) &&
        mirrors_of(before, old->domain.devices) == mirrors_of(after, changed->domain.devices)) {
      return;
    }
    paths.push_back("vms." + name);
  };
  for_each_difference(before.vms, after.vms, compare);
  if (paths.empty() && !selects_other_vms(before, after)) return std::nullopt;
  return paths.size() == 1 ? paths.front() : reserve;
}

std::optional<AdmissionDenial> check_admission(const ClusterState& before,
                                               const ClusterState& after, ClusterTime now,
                                               const VmPlan* plan) {
  const auto shortage = find_shortage(after, now, plan);
  if (!shortage) return std::nullopt;
  if (auto unknown = unknown_capacity(after, now))
    return AdmissionDenial{std::move(*unknown), false};
  if (!has_soft_limits(after)) return check_shortage(before, after, *shortage, true, now);
  const bool is_new = adds_or_enlarges_vm(before.config, after.config);
  auto soft = check_shortage(before, after, *shortage, is_new, now);
  if (soft && soft->rejects) return soft;
  // A reserve that only the soft limits make insufficient is still protected.
  const ClusterState relaxed = without_soft_limits(after);
  const auto remaining = find_shortage(relaxed, now);
  if (!remaining) return soft;
  auto hard = check_shortage(without_soft_limits(before), relaxed, *remaining, true, now);
  return hard ? hard : soft;
}

}  // namespace clusterd
