// ReplicaJob: what one job on the disks of a VmReplica works with.
#pragma once

#include <fmt/core.h>

#include <string>

#include "clusterd/site/journal/shared_journal.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::site {

struct ReplicaJob {
  block::JobContext& context;
  const std::string& plan_name;
  const KeptPlan& plan;
  VmId id;
  const KeptVm& vm;
  SharedJournal journal;

  [[nodiscard]] std::string journal_path() const {
    return site::journal_path(plan.site.journal_dir, id);
  }
  // Logs and reports that the delta `file` was damaged. `lost` is "earlier" or "later".
  void report_damage(const std::string& file, const char* lost) const {
    const std::string message = fmt::format(
        "{}/deltas/{} was damaged, so the {} recovery points are lost", journal_path(), file, lost);
    context.log(vm.vm.name + ": " + message);
    journal.report_loss(message);
  }
};

}  // namespace clusterd::site
