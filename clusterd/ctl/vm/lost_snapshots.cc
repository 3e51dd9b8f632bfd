#include "clusterd/ctl/vm/lost_snapshots.h"

#include <map>

#include "clusterd/ctl/vm/snapshot.h"
#include "clusterd/notices/snapshots.h"
#include "clusterd/notices/volumes.h"

namespace clusterd::ctl {

std::variant<std::vector<Notice>, ControlReply> fetch_lost_snapshots(
    const Options& options, const std::set<std::string>& vms) {
  const auto fetched = fetch_snapshots(options, "");
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return *failed;
  std::map<std::string, std::vector<std::string>> names;
  for (const SnapshotReport& one : std::get<SnapshotListReport>(fetched).snapshots) {
    // One whose disk was detached would be usable again with that disk.
    if (!vms.contains(one.vm) || one.reason == notice::snapshot_disks_replaced) continue;
    if (one.snapshot.complete) names[one.vm].push_back(one.snapshot.name);
  }
  std::vector<Notice> notices;
  notices.reserve(names.size());
  for (const auto& [vm, lost] : names) notices.push_back(notice::ctl_ends_snapshots(vm, lost));
  return notices;
}

}  // namespace clusterd::ctl
