#include "clusterd/engine/cluster/fencing/power_precheck.h"

#include <algorithm>
#include <utility>

#include "clusterd/engine/cluster/fencing/fence_levels.h"
#include "clusterd/engine/kernel/node_lifecycle.h"
#include "clusterd/engine/kernel/queries.h"

namespace clusterd {
namespace {

// No log entry has this epoch, so the ids of pre-check queries cannot clash with an intent.
constexpr Epoch kPrecheckEpoch{0};
constexpr Duration kPrecheckRetryDelay{500};

// Returns the boot of a node that is not lost yet, or nil. "Off" shows that a boot has ended only
// if the query began after that boot was known to be running.
BootId boot_to_check(const ClusterState& state, NodeId id) {
  if (const Member* member = member_of(state, id)) return member->boot;
  return may_fail_over_early(state, id) ? state.nodes.at(id).boot : BootId{};
}

Duration off_interval(const ClusterState& state, const std::vector<std::string>& level) {
  const auto has_dedicated_port = [&](const std::string& name) {
    const auto device = state.config.fence_devices.find(name);
    return device != state.config.fence_devices.end() && device->second.dedicated_port;
  };
  const bool is_short = !level.empty() && std::ranges::all_of(level, has_dedicated_port);
  return is_short ? kShortOffInterval : kOffInterval;
}

}  // namespace

void PowerPrecheck::on(StepContext&, const PeersSilent& event) {
  silent_ = event.silent;
}

bool PowerPrecheck::on(StepContext& context, const PowerOperationEnded& event) {
  if (event.op.epoch != kPrecheckEpoch) return false;
  const auto found = checks_.find(event.target);
  if (found == checks_.end()) return true;
  Check& check = found->second;
  const auto* query = std::get_if<Querying>(&check.phase);
  if (query == nullptr || query->op != event.op) return true;

  const Instant now = context.now();
  const Duration interval = off_interval(context.state(), event.level);
  const auto count = [&](Power power) {
    return std::ranges::count_if(event.statuses, [&](const auto& s) { return s.second == power; });
  };
  const bool off = event.outcome == Outcome::done && !event.statuses.empty() &&
                   count(Power::off) == std::ssize(event.statuses);
  if (count(Power::on) > 0) {
    check.phase = PoweredOn{};
  } else if (!off) {
    check.first_off.reset();
    ++check.level;
    check.phase = Scheduled{now + kPrecheckRetryDelay};
  } else if (!check.first_off) {
    check.first_off = now;
    // An agent reads the status at the end of its run, so the interval includes the next run.
    // That run is often a little faster, and a result that is too early costs a third one.
    const Duration agent_time = (now - query->since) * 7 / 8;
    check.phase = Scheduled{now + std::max(interval - agent_time, Duration(0))};
  } else if (now - *check.first_off >= interval && !event.level.empty()) {
    check.phase = ConfirmedOff{event.level, now, {}};
  } else {
    check.phase = Scheduled{now};
  }
  return true;
}

void PowerPrecheck::reconcile(StepContext& context) {
  const FlatSet<NodeId> suspects = undecided_satellites(context.state());
  if (silent_.empty() && suspects.empty() && checks_.empty()) return;
  end_obsolete_checks(context);
  if (context.synced() && is_responsible(context)) {
    begin_checks(context, silent_);
    begin_checks(context, suspects);
  }
  for (auto& [node, check] : checks_) query_if_due(context, node, check);
  if (!context.may_act()) return;
  for (auto& [node, check] : checks_) report_if_lost(context, node, check);
}

// Only the reachable voter with the lowest node id queries, so that a BMC is not flooded.
bool PowerPrecheck::is_responsible(const StepContext& context) const {
  for (const auto& [id, member] : context.state().view.voters) {
    if (id == context.self().node) return true;
    if (!silent_.contains(id)) return false;
  }
  return false;
}

// A check ends when its node is reachable again, is confirmed dead, or has rebooted.
void PowerPrecheck::end_obsolete_checks(StepContext& context) {
  const ClusterState& state = context.state();
  for (auto next = checks_.begin(); next != checks_.end();) {
    const auto& [id, check] = *next;
    const auto node = state.nodes.find(id);
    const Member* member = member_of(state, id);
    const bool is_silent = silent_.contains(id) || is_suspect(state, id);
    const bool obsolete = !is_silent || node == state.nodes.end() ||
                          node->second.dead.contains(check.boot) ||
                          (member != nullptr && member->boot != check.boot);
    if (!obsolete) {
      ++next;
      continue;
    }
    if (const auto* query = std::get_if<Querying>(&check.phase))
      context.emit(CancelPower{query->op});
    next = checks_.erase(next);
  }
}

void PowerPrecheck::begin_checks(StepContext& context, const FlatSet<NodeId>& silent) {
  const ClusterState& state = context.state();
  for (const NodeId& id : silent) {
    const BootId boot = boot_to_check(state, id);
    const NodeDeclaration* declaration = node_declaration(state, id);
    if (id == context.self().node || boot == BootId{} || declaration == nullptr ||
        declaration->fencing.empty() || state.nodes.at(id).facts.may_sleep) {
      continue;
    }
    checks_.try_emplace(id, Check{boot, 0, {}, Scheduled{context.now()}});
  }
}

void PowerPrecheck::query_if_due(StepContext& context, NodeId node, Check& check) {
  const ClusterState& state = context.state();
  const auto* scheduled = std::get_if<Scheduled>(&check.phase);
  // Once the view has lost the node, regular fencing takes over.
  const bool is_lost = member_of(state, node) == nullptr && !is_undecided(state, node);
  if (scheduled == nullptr || is_lost || !context.quorate()) return;
  if (context.now() < scheduled->at) return context.wake_at(scheduled->at);
  FenceLevels levels = usable_fence_levels(state, node);
  if (levels.empty()) return;
  check.level %= levels.size();
  // The next query, perhaps of another level, comes sooner than a retry would.
  for (NamedDevice& device : levels[check.level]) device.device.retries = 0;
  const OpId op = context.next_local_op(kPrecheckEpoch);
  check.phase = Querying{op, context.now()};
  context.emit(DispatchPower{op,
                             PowerOpKind::power_status,
                             node,
                             node_name(state, node),
                             {std::move(levels[check.level])},
                             0});
}

// The result counts only in a view that has lost this boot (R16), or for a suspect satellite. It is
// proposed once in each epoch; if it is rejected, the node is fenced as usual.
void PowerPrecheck::report_if_lost(StepContext& context, NodeId node, Check& check) {
  auto* off = std::get_if<ConfirmedOff>(&check.phase);
  if (off == nullptr || off->reported_in == context.epoch()) return;
  const auto& loss = context.state().nodes.at(node).loss;
  const bool is_lost =
      loss && loss->boot == check.boot && member_of(context.state(), node) == nullptr;
  if (!is_lost && !may_fail_over_early(context.state(), node)) return;
  off->reported_in = context.epoch();
  context.propose(FoundOff{{node, check.boot}, off->devices, context.now() - off->at});
}

}  // namespace clusterd
