#include "clusterd/engine/data/offers/after_start.h"

#include <algorithm>

#include "clusterd/engine/kernel/plan_queries.h"
#include "clusterd/notices/plans.h"

namespace clusterd {
namespace {

Notice after_start_failure(const ClusterState& state, const VmId& vm, std::string_view error) {
  const std::string* plan = plan_of(state, vm);
  return notice::after_start_failed(state.vms.at(vm).name, plan != nullptr ? *plan : "", error);
}

}  // namespace
namespace {

constexpr Duration kAfterStartTimeout{60000};
// A guest whose agent has not connected by then gets the command anyway, so that it fails visibly.
constexpr Duration kAfterStartAgentWait{120000};

}  // namespace

void arrive_at_site(ClusterState& state, const std::string& plan, const OpId& entry) {
  const auto declared = state.config.recovery_plans.find(plan);
  if (declared == state.config.recovery_plans.end()) return;
  for (const auto& [vm, command] : declared->second.after_start) {
    state.sites.records.after_start[state.config.vms.at(vm).domain.uuid] = {entry};
  }
}

std::optional<Notice> after_start_problem(const ClusterState& state, const VmId& vm) {
  if (!after_start_pending(state, vm)) return std::nullopt;
  const auto& error = state.sites.records.after_start.at(vm).error;
  if (!error) return std::nullopt;
  return after_start_failure(state, vm, *error);
}

std::optional<Notice> on(ApplyContext& entry, const ReportAfterStart& body) {
  ClusterState& state = entry.state;
  const auto host = reporting_host(entry, body.vm);
  if (const auto* rejection = std::get_if<Notice>(&host)) return *rejection;
  auto& commands = state.sites.records.after_start;
  const auto pending = commands.find(body.vm);
  if (pending == commands.end() || pending->second.since != body.since ||
      (body.error && pending->second.error)) {
    return notice::after_start_outdated();
  }
  const std::string& name = state.vms.at(body.vm).name;
  if (body.error) {
    pending->second.error = body.error;
    record(state, EventKind::alarm, entry.sender, body.vm,
           after_start_failure(state, body.vm, *body.error));
  } else {
    commands.erase(pending);
    record(state, EventKind::site, entry.sender, body.vm, notice::after_start_succeeded(name));
  }
  return std::nullopt;
}

void AfterStartRunner::on(StepContext& context, const GuestCommandEnded& event) {
  const auto found = runs_.find(event.vm);
  if (found == runs_.end()) return;
  Run& run = found->second;
  run.running = false;
  run.outcome = ReportAfterStart{event.vm, run.since};
  if (event.ok) return;
  run.outcome->error = DisplayText(event.detail);
  run.next_try = context.now() + backoff(Duration(1000), Duration(60000), ++run.failures);
}

void AfterStartRunner::reconcile(StepContext& context) {
  const ClusterState& state = context.state();
  const auto& commands = state.sites.records.after_start;
  std::erase_if(runs_, [&](const auto& run) {
    const auto pending = commands.find(run.first);
    return !run.second.running &&
           (pending == commands.end() || pending->second.since != run.second.since);
  });
  if (!context.may_act()) return;
  for (const auto& [id, pending] : commands) {
    const auto known = runs_.find(id);
    if (known != runs_.end()) {
      const Run& run = known->second;
      if (run.running) continue;
      if (run.outcome && !(run.outcome->error && pending.error)) context.propose(*run.outcome);
      if (run.outcome && !run.outcome->error) continue;
    }
    if (!after_start_pending(state, id)) continue;
    const VmState& vm = state.vms.at(id);
    const auto here = vm.holders.find(context.self_boot());
    if (here == vm.holders.end() || here->second.state != DomainState::running || vm.operation) {
      continue;
    }
    const Run first{pending.since, context.now() + kAfterStartAgentWait};
    begin(context, id, here->second.agent, runs_.try_emplace(id, first).first->second);
  }
}

void AfterStartRunner::begin(StepContext& context, const VmId& id, bool has_agent, Run& run) {
  const Instant due = has_agent ? run.next_try : std::max(run.next_try, run.agent_due);
  if (context.now() < due) return context.wake_at(due);
  const ClusterState& state = context.state();
  for (const auto& [name, plan] : state.config.recovery_plans) {
    const auto command = plan.after_start.find(state.vms.at(id).name);
    if (command == plan.after_start.end()) continue;
    RunInGuest request{id, command->second, kAfterStartTimeout};
    request.command.push_back(state.name);
    run.running = true;
    context.emit(std::move(request));
  }
}

}  // namespace clusterd
