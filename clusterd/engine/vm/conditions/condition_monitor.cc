#include "clusterd/engine/vm/conditions/condition_monitor.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/text.h"
#include "clusterd/engine/cluster/heartbeats/hung_copies.h"
#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/conditions/conditions.h"

namespace clusterd {
namespace {

constexpr Duration kSteadyFault{120000};

// Returns the need for a usable `journal_dir`. It names a few journals that must be there, which
// reveals a directory of the same name that is not on the shared storage.
Need journal_need(const ClusterState& state, const std::string& site) {
  constexpr std::size_t kMaxJournals = 8;
  std::vector<std::string> journals;
  for (const auto& [name, plan] : state.sites.plans) {
    const auto declared = state.config.recovery_plans.find(name);
    const bool is_sending = plan.is_owner() && !plan.operation && !plan.receiving_node;
    if (plan.site != site || is_sending || declared == state.config.recovery_plans.end() ||
        !declared->second.storage_adapter.empty()) {
      continue;
    }
    for (const auto& [id, member] : plan.vms) {
      if (journals.size() == kMaxJournals) break;
      const bool has_journal = member.has_point && member.origin != ReplicaOrigin::handed_over;
      const bool is_used = is_replica(member.disks) || member.disks == DiskRole::activating;
      if (has_journal && is_used) journals.push_back(id.str());
    }
  }
  return {NeedKind::directory,
          state.config.sites.at(site).journal_dir,
          {{need_detail::kJournalSite, site}, {need_detail::kJournals, joined(journals, " ")}}};
}

// Returns how much later than usual a fault becomes a condition. A receiving node waits until the
// others have checked the journal too, so that an outage of its storage does not move the role.
Duration raise_delay(const StepContext& context, const ConditionKey& key) {
  const auto receives = [&](const auto& plan) {
    return plan.second.site == key.subject && plan.second.receiving_node == context.self_boot();
  };
  const bool waits = key.kind == ConditionKind::journal &&
                     std::ranges::any_of(context.state().sites.plans, receives);
  return waits ? kResourceCheckInterval + kResourceCheckTimeout : Duration(0);
}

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
  for (const auto& [site, need] : journal_checks_) {
    const auto checked = event.results.find(need);
    if (checked == event.results.end()) continue;
    const ResourceResult& result = checked->second;
    if (result.cause == CheckCause::none) {
      journal_faults_.erase(site);
    } else if (result.cause != CheckCause::undetermined) {
      journal_faults_[site] =
          result.detail.empty() ? std::string(yaml_value(result.cause)) : result.detail;
    }
  }
}

// A journal is on shared storage, which may hang, so only the checker's process may measure it.
void ConditionMonitor::watch_journals(StepContext& context) {
  const ClusterState& state = context.state();
  CheckResources request{{}, std::exchange(journals_, {})};
  const auto watch = [&](const Need& need) {
    const Digest key = key_of(need);
    if (journals_.insert(key).second && request.forget.erase(key) == 0) request.check.insert(need);
    return key;
  };
  journal_checks_.clear();
  for (const auto& [name, site] : state.config.sites) {
    if (site.journal_dir.empty()) continue;
    // The detail keeps this need apart from those of VMs, which ReadinessMonitor requests.
    watch({NeedKind::directory, site.journal_dir, {{need_detail::kUsage, "journal"}}});
    if (is_quorum_node(state, context.self().node)) continue;  // it never receives
    journal_checks_[name] = watch(journal_need(state, name));
  }
  std::erase_if(journal_faults_,
                [this](const auto& fault) { return !journal_checks_.contains(fault.first); });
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
  for (const auto& [site, detail] : journal_faults_)
    faults[{ConditionKind::journal, site}] = detail;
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
  if (const std::string* mirror = hung_mirror(state, context.self().node)) {
    faults[{ConditionKind::storage, *mirror}] = "the local disk of this mirror hangs";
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

void ConditionMonitor::Track::advance(StepContext& context, Duration delay) {
  if (present && flapping) {
    // A fault that has become permanent is active, and flaps again with its next onset.
    flapping = context.now() < changed + kSteadyFault;
    if (flapping) context.wake_at(changed + kSteadyFault);
  }
  if (present == raised) return;
  const ConditionSettings& settings = context.state().config.cluster.conditions;
  const Duration hold =
      flapping ? std::max(kFlapWindow, settings.clear_after) : settings.clear_after;
  const Instant due = changed + (present ? settings.raise_after + delay : hold);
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
    track.advance(context, raise_delay(context, key));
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
