#include "clusterd/ctl/drill/drill_report.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"

namespace clusterd::ctl::drill {
namespace {

Json versions_json(const DrillSummary& summary) {
  Json nodes = Json::array();
  for (const NodeReport& node : summary.status.nodes) {
    const auto found = summary.hosts.find(node.name);
    const HostIdentity host = found == summary.hosts.end() ? HostIdentity{} : found->second;
    nodes.push_back({{"node", node.name},
                     {"clusterd", node.version},
                     {"libvirt", host.libvirt},
                     {"qemu", host.qemu},
                     {"cpu", node.cpu_model}});
  }
  return nodes;
}

}  // namespace

std::vector<Notice> nfs_forecasts(const StatusReport& status) {
  std::vector<Notice> forecasts;
  for (const VmReport& vm : status.vms) {
    for (const Notice& one : vm.disks.nfs_locks) {
      if (std::ranges::find(forecasts, one) == forecasts.end()) forecasts.push_back(one);
    }
  }
  return forecasts;
}

std::string format_drill_report(const DrillSummary& summary) {
  Table steps({"STEP", "SUBJECT", "RESULT", "DURATION", "DETAIL"});
  for (const auto& [step, subject, outcome, took] : summary.steps) {
    steps.add({step, or_dash(subject), step_state_name(outcome.state),
               outcome.state == StepState::skipped ? "-" : format_duration(took),
               render(outcome.detail)});
  }
  Table versions({"NODE", "CLUSTERD", "LIBVIRT", "QEMU", "CPU"});
  for (const Json& node : versions_json(summary)) {
    std::vector<std::string> row;
    for (const Json& value : node) row.push_back(or_dash(value.get<std::string>()));
    versions.add(std::move(row));
  }
  std::string locks;
  for (const Notice& one : summary.nfs_locks) locks += "- " + render(one) + ".\n";
  if (!locks.empty()) locks = "## NFS locks\n\n" + locks + "\n";
  return fmt::format(
      "# Drill of the cluster {}\n\n{}.\n\nIt began on {} at {}.\n\n## Steps\n\n{}\n{}## "
      "Versions\n\n{}",
      summary.status.name, sanitize_line(render(summary.result), std::string::npos), summary.node,
      format_time(summary.began), steps.markdown(), locks, versions.markdown());
}

Json drill_details(const DrillSummary& summary) {
  Json steps = Json::array();
  for (const auto& [step, subject, outcome, took] : summary.steps) {
    steps.push_back({{"step", step},
                     {"subject", subject},
                     {"result", step_state_name(outcome.state)},
                     {"took_ms", took.count()},
                     {"detail", notice_json(outcome.detail)}});
  }
  return {{"steps", steps}, {"versions", versions_json(summary)}};
}

}  // namespace clusterd::ctl::drill
