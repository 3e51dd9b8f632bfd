#include "clusterd/engine/vm/resources/resource_manager.h"

#include <algorithm>

#include "clusterd/engine/kernel/apply_context.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/model/config/resources.h"

namespace clusterd {
namespace {

constexpr std::size_t kMaxParallelMonitors = 8;
constexpr Duration kFirstStopRetry{5000};
constexpr Duration kLastStopRetry{60000};
constexpr Duration kFailedMonitorInterval{30000};

bool is_monitor(std::optional<ResourceAction> action) {
  return action == ResourceAction::probe || action == ResourceAction::monitor;
}

ResourceState state_after(const LocalResource& local, ResourceAction action, AgentResult result) {
  using enum ResourceState;
  const bool success = result == AgentResult::success;
  if (action == ResourceAction::start) return success ? active : failed;
  if (action == ResourceAction::stop) return success ? inactive : stop_failed;
  // Without this rule, a missing agent or a mistyped parameter would hold the resource forever.
  const bool never_started = result == AgentResult::unusable && local.untouched;
  if (result == AgentResult::not_running || never_started) return inactive;
  if (local.state == stop_failed) return stop_failed;
  return success ? active : failed;
}

}  // namespace

// One round of reconciliation.
class ResourceManager::Round {
 public:
  Round(ResourceManager& manager, StepContext& context, const std::set<VmId>& exiting)
      : manager_(manager),
        context_(context),
        state_(context.state()),
        self_(context.self().node),
        demand_(resource_demand(state_, self_)) {
    for (const auto& [name, local] : manager.resources_) monitors_ += is_monitor(local.running);
    for (const ReplicaIndex::Vm& vm : context.index().busy) note_operation(*vm.state);
    for (const VmId& id : exiting) {
      const auto vm = state_.vms.find(id);
      if (vm == state_.vms.end()) continue;
      const auto& resources = vm->second.definition.resources;
      still_open_.insert(resources.begin(), resources.end());
    }
  }

  void handle(const std::string& name, const OcfResource& declaration, LocalResource& local) {
    if (local.running == ResourceAction::stop) manager_.releasing_ = true;
    if (local.running) return;
    if (!is_same_resource(local.declaration, declaration)) local = {};
    local.declaration = declaration;
    const HeldResource* held = held_resource(state_, self_, name);
    if (local.state == ResourceState::probing || (held != nullptr && held->claim != local.claim)) {
      const bool awaited =
          held != nullptr && held->state == ResourceState::starting && claimed_.contains(name);
      if (!awaited) return run(name, local, ResourceAction::probe);
      if (startable_.contains(name)) return run(name, local, ResourceAction::start);
      return keep_awake();
    }
    if (report(name, local, held) || held == nullptr || stop(name, local)) return;
    if (context_.now() < local.next_monitor) return wake_at(local.next_monitor);
    const bool expected = local.state == ResourceState::active;
    run(name, local, expected ? ResourceAction::monitor : ResourceAction::probe);
  }

 private:
  // Finds the resources for which an operation waits on this node, and the next one to start.
  void note_operation(const VmState& vm) {
    if (!vm.operation || vm.definition.resources.empty()) return;
    const VmOperation& operation = *vm.operation;
    const bool starts =
        (operation.kind == VmOpKind::start || operation.kind == VmOpKind::restore) &&
        operation.executor_incarnation == context_.self().incarnation;
    const bool arrives =
        operation.kind == VmOpKind::migrate && migrates_to(operation, context_.self_boot());
    if (!starts && !arrives) return;
    claimed_.insert(vm.definition.resources.begin(), vm.definition.resources.end());
    if (!context_.may_begin(operation.id) || !may_change() || context_.stopping()) return;
    if (resource_blocker(state_, vm.definition.resources, self_)) return;
    const Activation activation = activation_of(state_, vm, self_);
    if (activation.phase == Activation::Phase::pending) startable_.insert(activation.resource);
  }

  [[nodiscard]] bool may_change() const { return context_.may_execute() && !view_blocker(state_); }

  // Proposes the local state if the replica differs from it, and returns whether it does.
  bool report(const std::string& name, const LocalResource& local, const HeldResource* held) {
    ReportResource entry{name, held == nullptr ? OpId{} : held->claim, local.state, local.problem};
    const bool needed = demand_.needed.contains(name);
    if (local.state == ResourceState::inactive) {
      if (held == nullptr) return false;
      if (needed && held->used) entry.state = ResourceState::failed;
    }
    if (held != nullptr && held->state == entry.state && (held->used || !needed)) return false;
    context_.propose(std::move(entry));
    keep_awake();
    return true;
  }

  // Stops the resource if that is due, and returns whether it did.
  bool stop(const std::string& name, LocalResource& local) {
    const auto unused = demand_.unused.find(name);
    if (unused == demand_.unused.end() || !state_.is_armed()) return false;
    if (local.stops_failed == 0) manager_.releasing_ = true;
    if (has_dependents(state_.nodes.at(self_), name)) return false;
    const Duration grace = unused->second - context_.cluster_now();
    const Instant due = std::max(local.next_stop, context_.now() + std::max(grace, Duration(0)));
    if (context_.now() < due) {
      wake_at(due);
      return false;
    }
    // Until the inventory is complete, the replica may lack a VM that runs here.
    if (!may_change() || !member_of(state_, self_)->inventory_done || still_open_.contains(name)) {
      keep_awake();
      return false;
    }
    run(name, local, ResourceAction::stop);
    return true;
  }

  void run(const std::string& name, LocalResource& local, ResourceAction action) {
    if (is_monitor(action) && monitors_ >= kMaxParallelMonitors) return;
    monitors_ += is_monitor(action);
    const HeldResource* held = held_resource(state_, self_, name);
    if (held == nullptr || held->state == ResourceState::probing ||
        local.state == ResourceState::inactive) {
      local.untouched = true;
    }
    local.claim = held == nullptr ? OpId{} : held->claim;
    local.running = action;
    context_.emit(RunResourceAgent{name, local.declaration, action});
  }

  void wake_at(Instant at) { manager_.idle_until_ = std::min(manager_.idle_until_, at); }
  // The next step depends on something other than the log, such as quorum or acknowledgements.
  void keep_awake() { manager_.idle_at_.reset(); }

  ResourceManager& manager_;
  StepContext& context_;
  const ClusterState& state_;
  const NodeId self_;
  const ResourceDemand demand_;
  std::set<std::string> claimed_;
  std::set<std::string> startable_;
  std::set<std::string> still_open_;
  std::size_t monitors_ = 0;
};

void ResourceManager::on(StepContext& context, const ResourceAgentEnded& event) {
  const auto found = resources_.find(event.resource);
  if (found == resources_.end() || !found->second.running) return;
  LocalResource& local = found->second;
  const ResourceAction action = *std::exchange(local.running, std::nullopt);
  idle_at_.reset();
  local.state = state_after(local, action, event.result);
  if (event.result != AgentResult::unusable) local.untouched = false;
  const bool stop_failed = local.state == ResourceState::stop_failed;
  if (!stop_failed || action == ResourceAction::stop) local.problem = event.detail;
  Duration interval = local.declaration.monitor_interval;
  if (local.state != ResourceState::active) interval = std::min(interval, kFailedMonitorInterval);
  local.next_monitor = context.now() + interval;
  if (!stop_failed) {
    local.stops_failed = 0;
    local.next_stop = {};
  } else if (action == ResourceAction::stop) {
    local.next_stop =
        context.now() + backoff(kFirstStopRetry, kLastStopRetry, ++local.stops_failed);
    local.next_monitor = context.now();  // the resource may be inactive in spite of the error
  }
}

void ResourceManager::reconcile(StepContext& context, const std::set<VmId>& exiting) {
  const ClusterState& state = context.state();
  const auto& declared = state.config.resources;
  if ((declared.empty() && resources_.empty()) || !context.synced()) return;
  if (idle_at_ != state.position || context.now() >= idle_until_) {
    idle_at_ = state.position;
    idle_until_ = context.now() + std::chrono::hours(1);
    releasing_ = false;
    std::erase_if(resources_, [&](const auto& entry) {
      return !entry.second.running && !declared.contains(entry.first);
    });
    Round round(*this, context, exiting);
    for (const auto& [name, declaration] : declared)
      round.handle(name, declaration, resources_[name]);
  }
  context.wake_at(idle_until_);
}

}  // namespace clusterd
