// ConditionMonitor collects the faults of this node from all sources, applies the hysteresis, and
// reports the result as the node's conditions (R36).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/readiness/readiness_monitor.h"

namespace clusterd {

class ConditionMonitor {
 public:
  void on(const FaultsObserved& event);
  void on(const ResourcesChecked& event);
  // Proposes ReportConditions while the conditions differ from the state.
  void reconcile(StepContext& context, const ReadinessMonitor& readiness);
  // Returns the keys of the needs that it has requested for the directories of journals.
  [[nodiscard]] const std::set<Digest>& journal_needs() const { return journals_; }

  CLUSTERD_FIELDS(s.observed_, s.lost_uplinks_, s.bridges_, s.tracks_, s.shortages_, s.journals_,
                  s.journal_checks_, s.journal_faults_);

 private:
  using Faults = std::map<ConditionKey, std::string>;
  // The recent history of one fault.
  struct Track {
    bool present = false;
    Instant changed;              // when `present` last changed
    std::vector<Instant> onsets;  // within kFlapWindow, the oldest first
    bool raised = false;
    bool flapping = false;
    std::string detail;

    void observe(const std::string* fault, Instant now);
    // Applies the timeouts that have passed, and requests a step for the next one. `delay` is
    // added to `raise_after`.
    void advance(StepContext& context, Duration delay);

    CLUSTERD_FIELDS(s.present, s.changed, s.onsets, s.raised, s.flapping, s.detail);
  };

  void watch_journals(StepContext& context);
  [[nodiscard]] Faults current_faults(const StepContext& context,
                                      const ReadinessMonitor& readiness);

  Faults observed_;
  std::map<Digest, std::string> lost_uplinks_;  // by need
  // By need, the detail of a check that has passed. For a libvirt network, that is its bridge.
  std::map<Digest, std::string> bridges_;
  std::map<ConditionKey, Track> tracks_;
  std::map<Digest, SpaceShortage> shortages_;  // by need
  std::set<Digest> journals_;                  // the needs that measure or check each `journal_dir`
  std::map<std::string, Digest> journal_checks_;       // by site, the need that checks it
  std::map<std::string, std::string> journal_faults_;  // by site
};

}  // namespace clusterd
