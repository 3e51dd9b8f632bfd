#include "clusterd/engine/report_vm.h"

#include <algorithm>

#include "clusterd/base/overloaded.h"
#include "clusterd/base/text.h"
#include "clusterd/engine/hold.h"
#include "clusterd/engine/queries.h"
#include "clusterd/engine/start_retry.h"

namespace clusterd {
namespace {

std::string name_of(Cause cause, VmOpKind kind) {
  switch (cause) {
    case Cause::desired:
      return "it is wanted";
    case Cause::restart_in_place:
      return "it failed here";
    case Cause::relocation:
      return "it kept failing elsewhere";
    case Cause::host_lost:
      return "its host is proven dead";
    case Cause::restart_order:
      return "an operator restarts it";
    case Cause::preempted:
      return kind == VmOpKind::start ? "there is room for it again"
                                     : "it makes room for a VM that is not preemptible";
    case Cause::unhealthy:
      return "its guest is unhealthy";
    case Cause::maintenance:
      return "its host is drained";
    case Cause::move_order:
      return "an operator moves it";
    case Cause::failback:
      return "it returns to the host that it had to leave";
    case Cause::io_error:
      return "its disk cannot be reached from its host";
    case Cause::balance:
      return "the move pays (cluster.balance)";
  }
  return {};
}

std::string placement_text(const ClusterState& state, const Placement& placement) {
  return std::visit(overloaded{[&](const Chosen& chosen) {
                                 return "it is about to start on " + node_name(state, chosen.node);
                               },
                               [&](const Waits& waits) {
                                 return waits.reason + "; " + node_name(state, waits.node) +
                                        " is reserved for it";
                               },
                               [&](const NoCandidate& none) { return sentence(state, none); }},
                    placement.result);
}

const Placement* placement_of(const VmPlan& plan, const VmId& id) {
  const auto found = std::find_if(plan.placements.begin(), plan.placements.end(),
                                  [&](const Placement& p) { return p.vm == id; });
  return found == plan.placements.end() ? nullptr : &*found;
}

// Precondition: the host is in the view, or in the ring without a daemon.
Word active_word(const ClusterState& state, const VmState& vm, const Host& host) {
  const bool alive = in_view(state, host);
  switch (vm.holders.at(host).state) {
    case DomainState::running:
      return {"running", alive ? "" : "the daemon there is gone: this is the last that is known"};
    case DomainState::paused:
    case DomainState::paused_io_error:
      return {"paused", pause_reason(vm.holders.at(host).state)};
    case DomainState::crashed:
      return {"paused", pause_reason(DomainState::crashed) + "; `clusterctl vm restart " + vm.name +
                            "` boots it anew"};
    case DomainState::shutting_down:
      return {"stopping", "its guest is shutting down"};
    case DomainState::absent:
    case DomainState::paused_incoming:
      return {"migrating", ""};
    case DomainState::unknown:
      return {"unknown", ""};
  }
  return {};
}

// Precondition: an operation is open.
Word operation_word(const ClusterState& state, const VmState& vm, ClusterTime now) {
  const VmOperation& operation = *vm.operation;
  const std::string where = node_name(state, operation.executor.node);
  if (synced_member(state, operation.executor.node) == nullptr) {
    return {"stuck", "the daemon on " + where + " does not tell how operation " +
                         operation.id.str() + " ended: it is gone, or joins only now"};
  }
  if (state.nodes.at(operation.executor.node).facts.no_quorum) {
    return {"stuck", "operation " + operation.id.str() + " waits until " + where + " has a quorum"};
  }
  if (operation.unknown || now > operation.deadline) {
    return {"stuck", "libvirt on " + where + " does not let go of operation " + operation.id.str() +
                         (operation.detail.empty() ? "" : ": " + operation.detail)};
  }
  std::string why = cause_text(state, vm, operation);
  switch (operation.kind) {
    case VmOpKind::start:
      return {"starting", std::move(why)};
    case VmOpKind::stop:
      return {"stopping", std::move(why)};
    case VmOpKind::migrate:
    case VmOpKind::take_over:
      return {"migrating", "to " + node_name(state, operation.target->node) + ": " + why};
    case VmOpKind::discard:
      return {"migrating",
              "what was copied of it to " + where + " is being destroyed, since " + why};
  }
  return {};
}

// Why it is still on a host that it is to leave; empty: it is not to.
std::string move_text(const ClusterState& state, const VmId& id, const VmPlan& plan) {
  const auto found = std::find_if(plan.moves.begin(), plan.moves.end(),
                                  [&](const Move& move) { return move.vm == id; });
  if (found == plan.moves.end()) return {};
  const std::string why = name_of(found->cause, VmOpKind::migrate);
  return std::visit(overloaded{[&](const Chosen& chosen) {
                                 return "it is about to move to " + node_name(state, chosen.node) +
                                        ": " + why;
                               },
                               [&](const Waits& waits) {
                                 return "it is to move to " + node_name(state, waits.node) + " (" +
                                        why + "): " + waits.reason;
                               },
                               [&](const NoCandidate& none) {
                                 return why + ", and it stays: " + sentence(state, none);
                               }},
                    found->result);
}

bool may_be_running(const Sighting& sighting) {
  return is_active(sighting.state) || sighting.state == DomainState::unknown;
}

// "n1 and n2"
std::string hosts_of(const ClusterState& state, const VmState& vm) {
  std::string names;
  for (const auto& [host, sighting] : vm.holders) {
    if (!may_be_running(sighting)) continue;
    add_to_list(names, node_name(state, host.node), " and ");
  }
  return names;
}

// The state of a VM whose process or migration clusterd does not control; otherwise nullopt.
std::optional<Word> outside_control(const ClusterState& state, const VmId& id, const VmState& vm) {
  for (const auto& [host, sighting] : vm.holders) {
    if (sighting.state == DomainState::unknown) {
      return Word{"unknown", "a process on " + node_name(state, host.node) +
                                 " has the UUID of the VM, but libvirt does not manage it. The VM "
                                 "starts on no node until that process ends: run `pgrep -af " +
                                 id.str() + "` there"};
    }
    if (sighting.state == DomainState::paused_incoming && !vm.operation) {
      return Word{"paused", "libvirt has paused the VM on " + node_name(state, host.node) +
                                " for a migration that clusterd does not control. If it stays "
                                "paused, check whether it runs on the destination before you "
                                "resume or destroy it"};
    }
    if (sighting.migrating_out && !vm.operation) {
      return Word{"migrating", "clusterd did not start this migration, and will hold the VM if it "
                               "leaves " + node_name(state, host.node)};
    }
  }
  return std::nullopt;
}

Word vm_word(const ClusterState& state, const VmId& id, const VmState& vm, Prospects& prospects,
             ClusterTime now) {
  const VmPlan& plan = prospects.plan;
  const auto active = std::count_if(vm.holders.begin(), vm.holders.end(), [](const auto& holder) {
    return may_be_running(holder.second);
  });
  if (active > 1) {
    return {"duplicate", "it is active on " + hosts_of(state, vm) + ": stop all but one by hand"};
  }
  if (vm.hold && active > 0) {
    return {"duplicate", "it is active on " + hosts_of(state, vm) + ", and may also run outside " +
                             "the cluster after a migration from " +
                             node_name(state, vm.hold->source) + ": stop the VM here, or stop " +
                             "the outside copy and run `clusterctl vm release " + vm.name + "`"};
  }
  if (vm.hold) return {"held", hold_reason(state, vm)};
  for (const auto& [host, sighting] : vm.holders) {
    const bool unreachable = !in_view(state, host) && !state.view.ring_only.contains(host.node);
    if (!unreachable) continue;
    const NodeState& node = state.nodes.at(host.node);
    std::string reason =
        node_name(state, host.node) +
        (node.departure ? " has left and is not back" : " is lost and not proven dead");
    if (node.loss) reason += ": " + fence_wait(state, host.node, now);
    if (const Placement* planned = placement_of(plan, id)) {
      if (const auto* waits = std::get_if<Waits>(&planned->result)) {
        reason += "; " + node_name(state, waits->node) + " is reserved for it";
      }
    }
    return {"unknown", reason};
  }
  if (auto outside = outside_control(state, id, vm)) return std::move(*outside);
  if (const auto host = active_on(vm); host && vm.stops_failed > 0) {
    return {"stuck", "on " + node_name(state, host->node) + ": " + vm.failures.reason};
  }
  if (vm.operation) return operation_word(state, vm, now);
  if (const auto host = active_on(vm)) {
    Word word = active_word(state, vm, *host);
    const auto first = plan.last.find(vm.name);
    if (desired(vm) == DesiredState::stopped && first != plan.last.end()) {
      word.reason = "it is stopped after " + first->second + ", which starts after it";
    }
    if (vm.leftover && word.reason.empty()) {
      word.reason = "what was copied of it to " + node_name(state, vm.leftover->executor.node) +
                    " is being destroyed";
    }
    if (word.state == "running" && word.reason.empty()) word.reason = move_text(state, id, plan);
    if (vm.holders.at(*host).state == DomainState::paused_io_error) {
      const std::string outlook = prospects.disks.outlook(id, *host);
      word.reason += "; " + (outlook.empty() ? move_text(state, id, plan) : outlook);
    }
    return word;
  }
  if (!vm.holders.empty()) return {"unknown", "its host has not yet said whether it runs"};
  if (desired(vm) != DesiredState::running) {
    return {"stopped", vm.parked ? shutdown_text(state) : ""};
  }
  if (vm.guest_off) {
    return {"stopped", "its guest shut it down: `clusterctl vm start " + vm.name + "` starts it"};
  }
  if (const std::string brake = start_brake(state); !brake.empty()) return {"waiting", brake};
  if (std::string silent = unreported(state, id, vm); !silent.empty()) {
    return {"waiting", std::move(silent)};
  }
  const Placement* planned = placement_of(plan, id);
  const std::string reason = planned == nullptr ? "" : placement_text(state, *planned);
  if (vm.failures.given_up) return {"failed", reason};
  return {vm.next_cause == Cause::preempted ? "preempted" : "waiting", reason};
}

// Replaces the state of a VM whose starts fail. The state stays the same during a retry, so that
// an alert on it is not reset by each attempt.
void report_failed_starts(const ClusterState& state, const VmId& id, const VmState& vm,
                          const VmPlan& plan, ClusterTime now, VmReport& report) {
  report.start_blocked = report_start_blocked(state, vm, now);
  const bool down = report.state == "waiting" || report.state == "starting" ||
                    report.state == "preempted" || report.state == "failed";
  if (!report.start_blocked || !down || !may_start(state)) return;
  const Placement* planned = placement_of(plan, id);
  const bool exhausted = starts_exhausted(state, vm, planned, now);
  const bool transient = class_of(report.start_blocked->cause.error) == StartErrorClass::transient;
  if (transient) report.state = "waiting";
  if (exhausted) report.state = "failed";
  std::string reason = describe(*report.start_blocked, vm.name, exhausted);
  // Capacity, a placement rule or start_after may keep the VM down as well.
  const auto* waits = planned == nullptr ? nullptr : std::get_if<Waits>(&planned->result);
  const bool retry_pending = waits != nullptr && delaying_failure(state, vm, waits->node, now);
  if (!vm.operation && !retry_pending && !report.reason.empty()) reason += "; " + report.reason;
  report.reason = std::move(reason);
}

// Without checks the agent's first answer is all that is known.
std::string health_word(const VmState& vm, const std::optional<Host>& active, bool unknown) {
  static constexpr const char* kNames[] = {"none",    "booting",   "healthy", "degraded",
                                           "suspect", "unhealthy", "unknown"};
  if (!active) return "none";
  if (unknown) return "unknown";
  const Sighting& sighting = vm.holders.at(*active);
  if (sighting.health == Health::none && sighting.agent) return "healthy";
  return kNames[static_cast<std::size_t>(sighting.health)];
}

// After a cold start, or `arm`, room may come with those that are still on their way back.
bool hosts_may_boot(const ClusterState& state, ClusterTime now) {
  return std::any_of(state.nodes.begin(), state.nodes.end(), [&](const auto& node) {
    const auto& loss = node.second.loss;
    return loss && (loss->cold_start || loss->look_first) &&
           now < loss->since + state.config.cluster.startup_wait;
  });
}

// What is wrong with the guest, and what will be done about it.
std::string health_reason(const ClusterState& state, const VmId& id, const VmState& vm,
                          const Host& host, HealthBrakes& brakes) {
  const Sighting& sighting = vm.holders.at(host);
  if (sighting.health != Health::unhealthy) return sighting.health_reason;
  if (!heals(state, vm)) {
    return sighting.health_reason + "; nothing is done about it (on_unhealthy: alert)";
  }
  const std::string brake = brakes.of(id, host).reason;
  return sighting.health_reason + (brake.empty() ? "" : "; " + brake);
}

}  // namespace

std::string cause_text(const ClusterState& state, const VmState& vm, const VmOperation& operation) {
  if (operation.kind == VmOpKind::discard) return "its migration failed";
  if (operation.cause == Cause::host_lost && vm.last_host) {
    return node_name(state, vm.last_host->node) + " was lost";
  }
  return name_of(operation.cause, operation.kind);
}

std::string resize_text(const ClusterState& state, const VmState& vm) {
  const VmDeclaration* declaration = vm_declaration(state, vm);
  const Resources& has = vm.started_with;
  if (declaration == nullptr || has == Resources{} || !active_on(vm)) return {};
  const Resources& gets = declaration->domain.size;
  if (has == gets) return {};
  const auto told = [&](const Resources& size) {
    return size_text(size.memory, std::min(has.memory, gets.memory), Rounding::up) + " and " +
           std::to_string(size.vcpus) + (size.vcpus == 1 ? " vCPU" : " vCPUs");
  };
  return "it has " + told(has) + " until its next start, then " + told(gets);
}

VmReport report_vm(const ClusterState& state, const VmId& id, const VmState& vm,
                   Prospects& prospects, ClusterTime now) {
  const Word word = vm_word(state, id, vm, prospects, now);
  VmReport report;
  report.name = vm.name;
  report.uuid = id.str();
  report.desired = desired(vm);
  report.declared = vm.declared;
  report.size = vm.size;
  report.state = word.state;
  report.reason = word.reason;
  if (vm.hold) report.hold = {vm.hold->cause, node_name(state, vm.hold->source), vm.hold->since};
  report_failed_starts(state, id, vm, prospects.plan, now, report);
  report.health = health_word(vm, active_on(vm), word.state == "unknown");
  if (const auto policy = resolved(state, vm)) {
    report.priority = policy->priority;
    report.preemptible = policy->preemptible;
  }
  if (const VmDeclaration* declaration = vm_declaration(state, vm)) {
    const std::string* group = said(state.config, *declaration, &VmPolicy::group);
    if (group != nullptr) report.group = *group;
  }
  // Until the target runs it, it is where it comes from.
  const bool moves = vm.operation && vm.operation->kind == VmOpKind::migrate;
  const auto active = moves ? std::optional(vm.operation->executor) : active_on(vm);
  if (active) {
    report.node = node_name(state, active->node);
    if (report.state == "running" && report.reason.empty()) {
      report.reason = health_reason(state, id, vm, *active, prospects.health);
      if (report.reason.empty()) report.reason = resize_text(state, vm);
    }
  } else if (!vm.holders.empty()) {
    report.node = node_name(state, vm.holders.begin()->first.node);
  }
  return report;
}

namespace {

constexpr std::uint64_t kMebibyte = 1 << 20;

std::uint64_t percent_copied(const CopyProgress& copy) {
  const std::uint64_t total = std::max<std::uint64_t>(copy.total / kMebibyte, 1);
  return (total - std::min(copy.left / kMebibyte, total)) * 100 / total;
}

}  // namespace

std::string copy_text(const CopyProgress& copy) {
  return std::to_string(percent_copied(copy)) + " % copied, " +
         std::to_string(copy.left / kMebibyte) + " MiB left";
}

void report_copy(const LocalView& local, const VmId& id, const VmState& vm, VmReport& report) {
  const auto copy = local.copies.find(id);
  if (copy == local.copies.end() || report.state != "migrating" || !vm.operation) return;
  const VmOperation& operation = *vm.operation;
  if (operation.id != copy->second.op || operation.kind != VmOpKind::migrate) return;
  report.copied = {percent_copied(copy->second), copy->second.left};
  add_to_list(report.reason, copy_text(copy->second), "; ");
}

bool waits_in_vain(const ClusterState& state, const VmId& id, const VmState& vm,
                   const Prospects& prospects, ClusterTime now) {
  static constexpr Duration kPatience{60000};
  if (!may_start(state) || now - vm.eligible_since <= kPatience || hosts_may_boot(state, now)) {
    return false;
  }
  if (const auto since = vm.failures.starts.since; since && now - *since > kPatience) return true;
  const Placement* planned = placement_of(prospects.plan, id);
  const bool placed = planned != nullptr && !std::holds_alternative<NoCandidate>(planned->result);
  return !placed || vm.failures.next_try > now;
}

}  // namespace clusterd
