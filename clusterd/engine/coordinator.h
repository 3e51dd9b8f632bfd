// Coordinator proposes the entries that one node decides for the whole cluster. Every node has one,
// and it does nothing unless StepContext::is_coordinator() holds.
#pragma once

#include <optional>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/log/start_queue.h"
#include "clusterd/engine/placement/balance/load_monitor.h"
#include "clusterd/engine/vm/lifecycle/local_cleanup.h"

namespace clusterd {

class Coordinator {
 public:
  // Makes the next plan() run the planners. Call it whenever the state or the membership changes.
  void invalidate_plan() {
    plan_outdated_ = true;
    pause_end_.reset();
  }
  // Like invalidate_plan(), for a log entry. After a routine entry, such as the start of one VM,
  // the planners first wait for the end of ClusterPlan::pause.
  void on_applied(const Body& body);

  // Notifies the members whose boot is confirmed dead (R21).
  void notify_fenced_nodes(StepContext& context) { fenced_nodes_.reconcile(context); }
  // Proposes CommitView once every synced member has the view on disk (R8).
  static void commit_view(StepContext& context);
  // Proposes the VM operations, power operations and balancing migrations that are due.
  void plan(StepContext& context, const LoadMonitor& load);
  // Proposes a Tick if no entry has advanced the cluster time for a while (R15).
  static void advance_time(StepContext& context, Instant last_advanced);

  CLUSTERD_FIELDS(s.plan_outdated_, s.next_plan_, s.pause_end_, s.starts_, s.next_balance_,
                  s.fenced_nodes_);

 private:
  // Does what cannot wait for the next plan. Returns false if the pause is over.
  [[nodiscard]] bool continue_pause(StepContext& context);
  // Returns when to evaluate balancing again.
  [[nodiscard]] std::optional<ClusterTime> balance(StepContext& context, const LoadMonitor& load,
                                                   ClusterTime now);

  bool plan_outdated_ = true;
  Instant next_plan_;
  std::optional<Instant> pause_end_;
  StartQueue starts_;
  ClusterTime next_balance_;
  FencedNodeNotifier fenced_nodes_;
};

}  // namespace clusterd
