#include "clusterd/ctl/status/proofs.h"

#include <fmt/core.h>

#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"

namespace clusterd::ctl {
namespace {

std::string format_day(ClusterTime time) {
  const std::string text = format_time(time);
  return text.substr(0, text.find('T'));
}

std::string format_proof(const DrillProof& proof) {
  return proof.failure ? "failed" : proof.passed ? format_day(*proof.passed) : "never";
}

}  // namespace

std::string format_drill_summary(const StatusReport& status, bool colour) {
  const DrillReport& drill = status.drill;
  std::string text = "never run (`clusterctl drill` tests the hosts with a canary VM)";
  if (drill.last) {
    const std::string state =
        drill.last->failure ? colourize("FAILED", Colour::yellow, colour) : "passed";
    text = fmt::format("{} on {}", state, format_day(drill.last->at));
  }
  if (drill.run && !drill.abandoned) {
    text = fmt::format("in progress, with the canary {} ({})", canary_name(drill.run->canary),
                       sanitize_line(drill.run->by));
  }
  if (drill.every != Duration(0)) text += ", scheduled every " + format_duration(drill.every);
  return "Drill: " + text + "\n";
}

std::string format_proofs(const StatusReport& status) {
  if (!status.drill.last) return "";
  Table table({"NODE", "VMS PROVEN", "FENCING PROVEN"});
  for (const NodeReport& node : status.nodes) {
    if (node.role == NodeRole::quorum) continue;
    std::string methods;
    for (const NodeReport::Device& device : node.fence_devices) {
      add_to_list(methods, device.name + ":" + format_proof(device.proof), " ");
    }
    if (node.watchdog || node.watchdog_proof != DrillProof{}) {
      add_to_list(methods, "watchdog:" + format_proof(node.watchdog_proof), " ");
    }
    table.add({node.name, format_proof(node.vm_proof), or_dash(methods)});
  }
  return "\n" + table.str();
}

}  // namespace clusterd::ctl
