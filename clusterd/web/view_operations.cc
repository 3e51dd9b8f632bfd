#include "clusterd/web/view_operations.h"

#include <fmt/core.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/web/format.h"
#include "clusterd/web/view.h"

namespace clusterd::web {
namespace {

std::string operation_label(const OperationReport& operation) {
  const std::string& node = operation.node;
  switch (operation.kind) {
    case OperationKind::start:
      return "Starting on " + node;
    case OperationKind::stop:
      return "Stopping on " + node;
    case OperationKind::migrate:
      return "Migrating from " + node;
    case OperationKind::migrate_finish:
      return "Finishing the migration on " + node;
    case OperationKind::migrate_cleanup:
      return "Removing an unused migration copy on " + node;
    case OperationKind::fence:
      return fmt::format("{} is fencing {}", operation.executor, node);
    case OperationKind::power_status:
      return fmt::format("{} is querying the power status of {}", operation.executor, node);
    case OperationKind::power_on:
      break;
  }
  return fmt::format("{} is powering on {}", operation.executor, node);
}

}  // namespace

std::vector<OperationGroup> group_operations(const StatusReport& status) {
  std::vector<OperationGroup> groups;
  for (const OperationReport& operation : status.operations) {
    const std::string label = operation_label(operation);
    auto group = std::ranges::lower_bound(groups, label, {}, &OperationGroup::label);
    const auto has_label = [&] { return group != groups.end() && group->label == label; };
    while (has_label() && group->oldest->cause != operation.cause) ++group;
    if (!has_label()) group = groups.insert(group, OperationGroup{label, &operation});
    if (operation.since < group->oldest->since) group->oldest = &operation;
    if (!operation.vm.empty()) group->vms.push_back(operation.vm);
  }
  return groups;
}

Json operations_view(const StatusReport& status) {
  Json views = Json::array();
  for (const OperationGroup& group : group_operations(status)) {
    Json view = vm_group(group.label, group.vms);
    view["kind"] = name_of(group.oldest->kind);
    view["node"] = group.oldest->node;
    view["cause"] = notice_view(group.oldest->cause);
    view["clock"] = clock_of(group.oldest->since);
    views.push_back(std::move(view));
  }
  return views;
}

}  // namespace clusterd::web
