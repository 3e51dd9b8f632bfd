#include "clusterd/ctl/status/recovery_text.h"

#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "clusterd/ctl/core/format.h"
#include "clusterd/model/api/recovery_report.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {

std::string format_recoveries(const StatusReport& status, bool colour) {
  std::map<std::pair<std::string, std::uint64_t>, std::vector<NamedRecovery>> groups;
  for (const VmReport& vm : status.vms) {
    if (const auto& recovery = vm.recovery) {
      groups[{recovery->plan, recovery->failover.value_or(0)}].push_back(
          {vm.name, recovery->state, recovery->healthy_after});
    }
  }
  std::string text;
  for (const auto& [source, vms] : groups) {
    const auto& [plan, failover] = source;
    const bool is_open = std::ranges::any_of(
        vms, [](const NamedRecovery& vm) { return vm.state <= RecoveryState::booting; });
    text += fmt::format(
        "{}: {}\n", plan.empty() ? fmt::format("Failover {}", failover) : "Arrival of " + plan,
        colourize(render(summarize_recoveries(vms)), Colour::yellow, colour && is_open));
  }
  return text;
}

}  // namespace clusterd::ctl
