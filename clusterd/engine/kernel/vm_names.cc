#include "clusterd/engine/kernel/vm_names.h"

#include <algorithm>

#include "clusterd/engine/kernel/queries.h"

namespace clusterd {

const std::string& domain_name_of(const VmState& vm) {
  const bool prepares_start = vm.operation && is_disk_job(vm.operation->kind);
  return vm.live.domain_name.empty() || prepares_start ? vm.name : vm.live.domain_name;
}

std::vector<NameSpan> archived_names(const ClusterState& state, const std::string& name,
                                     std::uint64_t end) {
  const std::optional<VmId> id = vm_by_name(state, name);
  if (!id) return {{name, 0, end}};
  std::vector<NameSpan> spans;
  std::map<std::string, std::uint64_t> given_up;  // when another VM last had each name
  const auto add = [&](const std::string& own, std::uint64_t until) {
    spans.push_back({own, given_up[own], std::min(until, end)});
  };
  for (const FormerName& former : state.former_names) {
    if (former.vm == *id) {
      add(former.name, former.until);
    } else {
      given_up[former.name] = former.until;
    }
  }
  add(name, end);
  return spans;
}

}  // namespace clusterd
