#include "clusterd/engine/vm/conditions/condition_monitor.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/engine/vm/conditions/conditions.h"

namespace clusterd {
namespace {

constexpr Duration kSteadyFault{120000};

}  // namespace

void ConditionMonitor::on(const FaultsObserved& event) {
  std::erase_if(observed_, [&](const auto& fault) { return fault.first.kind == event.kind; });
  for (const auto& [subject, detail] : event.faults) observed_[{event.kind, subject}] = detail;
}

void ConditionMonitor::on(const ResourcesChecked& event) {
  for (const auto& [need, result] : event.results) {
    if (result.cause == CheckCause::none) {
      bridges_.erase(need);
      if (!result.detail.empty()) bridges_[need] = result.detail;
    }
    if (result.shortage) {
      shortages_[need] = *result.shortage;
    } else if (result.cause != CheckCause::timeout) {
      shortages_.erase(need);
    }
    if (result.cause == CheckCause::no_uplink) {
      lost_uplinks_[need] = result.detail;
    } else if (result.cause != CheckCause::timeout) {
      lost_uplinks_.erase(need);
    }
  }
}

// A journal is on shared storage, which may hang, so only the checker's process may measure it.
void ConditionMonitor::watch_journals(StepContext& context) {
  CheckResources request{{}, std::exchange(journals_, {})};
  for (const auto& [name, site] : context.state().config.sites) {
    if (site.journal_dir.empty()) continue;
    // The detail keeps this need apart from those of VMs, which ReadinessMonitor requests.
    const Need need{NeedKind::directory, site.journal_dir, {{need_detail::kUsage, "journal"}}};
    const Digest key = key_of(need);
    if (journals_.insert(key).second && request.forget.erase(key) == 0) request.check.insert(need);
  }
  if (!request.check.empty() || !request.forget.empty()) context.emit(std::move(request));
}

ConditionMonitor::Faults ConditionMonitor::current_faults(const StepContext& context,
                                                          const ReadinessMonitor& readiness) {
  const ClusterState& state = context.state();
  const NodeState& node = state.nodes.at(context.self().node);
  Faults faults = observed_;
  const auto is_unused = [&](const auto& entry) {
    return !readiness.watches(entry.first) && !journals_.contains(entry.first);
  };
  std::erase_if(lost_uplinks_, is_unused);
  std::erase_if(bridges_, is_unused);
  std::erase_if(shortages_, is_unused);
  for (const auto& [need, shortage] : shortages_) {
    faults.try_emplace({ConditionKind::disk_space, shortage.mount_point}, shortage.detail);
  }
  auto failed_needs = lost_uplinks_;
  for (const auto& [key, bridge] : bridges_) {
    const auto probed = observed_.find({ConditionKind::guest_network, bridge});
    if (probed != observed_.end()) failed_needs.emplace(key, probed->second);
  }
  for (const auto& [key, detail] : failed_needs) {
    if (const auto need = readiness.need_of(state, key)) {
      faults[{ConditionKind::guest_network, sanitize_line(need->name, limits::kName)}] = detail;
    }
  }
  for (const auto& [name, storage] : node.storages) {
    if (storage.lost) faults[{ConditionKind::storage, name}] = storage.problem;
  }
  if (!node.facts.problem.empty()) faults[{ConditionKind::libvirt, "libvirt"}] = node.facts.problem;
  for (const auto& [name, detail] : node.external_faults) {
    faults[{ConditionKind::external, name}] = detail;
  }
  return faults;
}

void ConditionMonitor::Track::observe(const std::string* fault, Instant now) {
  std::erase_if(onsets, [&](Instant onset) { return now - onset >= kFlapWindow; });
  if (present == (fault != nullptr)) return;
  present = fault != nullptr;
  changed = now;
  if (!present) return;
  detail = sanitize_line(*fault, kConditionDetail);
  if (onsets.size() == kFlaps) onsets.erase(onsets.begin());
  onsets.push_back(now);
  if (onsets.size() == kFlaps) raised = flapping = true;
}

void ConditionMonitor::Track::advance(StepContext& context) {
  if (present && flapping) {
    // A fault that has become permanent is active, and flaps again with its next onset.
    flapping = context.now() < changed + kSteadyFault;
    if (flapping) context.wake_at(changed + kSteadyFault);
  }
  if (present == raised) return;
  const ConditionSettings& settings = context.state().config.cluster.conditions;
  const Duration hold =
      flapping ? std::max(kFlapWindow, settings.clear_after) : settings.clear_after;
  const Instant due = changed + (present ? settings.raise_after : hold);
  if (context.now() < due) return context.wake_at(due);
  raised = present;
  flapping = false;
}

void ConditionMonitor::reconcile(StepContext& context, const ReadinessMonitor& readiness) {
  if (!context.synced()) return;
  const ClusterState& state = context.state();
  const NodeConditions& reported = state.nodes.at(context.self().node).conditions;
  watch_journals(context);
  const Faults faults = current_faults(context, readiness);
  // A new daemon continues its predecessor's conditions, as if their faults had just ended.
  for (const auto& [key, condition] : reported) {
    const bool flapping = condition.phase == ConditionPhase::flapping;
    tracks_.try_emplace(key, Track{false, context.now(), {}, true, flapping, condition.detail});
  }
  for (const auto& [key, detail] : faults) tracks_.try_emplace(key);
  NodeConditions current;
  for (auto& [key, track] : tracks_) {
    const auto fault = faults.find(key);
    track.observe(fault == faults.end() ? nullptr : &fault->second, context.now());
    track.advance(context);
    if (!track.raised || current.size() == kMaxConditions) continue;
    if (policy_of(state.config.cluster.conditions, key) == ConditionPolicy::ignore) continue;
    using enum ConditionPhase;
    current[key] = {track.flapping ? flapping : track.present ? active : recovering, track.detail};
  }
  std::erase_if(tracks_, [&](const auto& entry) {
    const Track& track = entry.second;
    return !track.present && !track.raised && track.onsets.empty() &&
           !reported.contains(entry.first);
  });
  if (current != reported) context.propose(ReportConditions{std::move(current)});
}

}  // namespace clusterd
