#include "clusterd/config/input_limits.h"

#include <algorithm>

#include "clusterd/base/serialize.h"
#include "clusterd/model/config/sections.h"
#include "clusterd/notices/admin.h"
#include "clusterd/notices/config_limits.h"

namespace clusterd::config {

std::vector<Finding> check_request_size(const Declarations& declarations) {
  std::vector<Finding> findings;
  for_each_section([&](const auto& row) {
    const std::size_t count = (declarations.*row.declared).size();
    if (count <= limits::kElements) return;
    findings.push_back(
        {row.key, notice::state_entry_limit(count, row.limit.value_or(limits::kElements))});
  });
  if (!findings.empty()) return findings;
  const auto generated = static_cast<std::size_t>(std::ranges::count_if(
      declarations.vms, [](const auto& vm) { return vm.second.hardware.is_set(); }));
  if (generated > kMaxGeneratedVms) {
    return {{"vms", notice::config_too_many_generated(generated, kMaxGeneratedVms)}};
  }
  const std::size_t size = encoded_size(declarations);
  if (size <= limits::kRequest) return {};
  return {{"vms", notice::config_request_too_large(Bytes{size}, Bytes{limits::kDeclarations})}};
}

}  // namespace clusterd::config
