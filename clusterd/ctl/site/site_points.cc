// `clusterctl site points`, which reads the journals on the shared storage.
#include "clusterd/base/rfc3339.h"
#include "clusterd/base/units.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/site/site.h"
#include "clusterd/notices/site_status.h"
#include "clusterd/site/journal/files/delta_log.h"

namespace clusterd::ctl {
namespace {

constexpr int kJournalReadAttempts = 3;

// Appends the recovery points of one VM, oldest first. Returns why some may be missing.
std::optional<Notice> add_recovery_points(const std::string& vm, const std::string& path,
                                          Json& points, Table& table) {
  auto stored = site::read_journal(path);
  // The receiving node may have applied and removed deltas meanwhile.
  for (int attempt = 1; attempt < kJournalReadAttempts && stored && stored.value().cut; ++attempt) {
    stored = site::read_journal(path);
  }
  if (!stored) return notice::ctl_journal_unreadable(vm, stored.error().message);
  const auto& content = stored.value().content;
  if (!content || content->record.activated) return std::nullopt;
  for (std::uint64_t number = content->first(); number <= content->last(); ++number) {
    const site::PointRecord& point = content->at(number);
    if (!point.time) continue;
    const std::uint64_t bytes = number == content->record.applied ? 0 : point.length;
    // The other site can choose an earlier time, but not when its delta arrives.
    const std::string time = format_time(*point.time);
    const std::string received = format_time(std::max(*point.time, point.received));
    points.push_back({{"vm", vm},
                      {"time", time},
                      {"received", received},
                      {"bytes", bytes},
                      {"shared", point.is_shared},
                      {"disks", point_disks_json(point.layout)},
                      {"complete", missing_targets(point.layout).empty()}});
    table.add({vm, time + (point.is_shared ? " (shared instant)" : ""), received,
               format_size(bytes), format_point_disks(point.layout)});
  }
  return stored.value().cut ? std::optional(notice::ctl_journal_damaged(vm)) : std::nullopt;
}

int list_recovery_points(const Options& options, const std::string& name) {
  const auto status = fetch_plan(options, name);
  if (const auto* failed = std::get_if<ControlReply>(&status)) return finish(options, *failed);
  const auto fetched = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const Configuration& config = std::get<Configuration>(fetched);
  if (!config.recovery_plans.contains(name)) {
    return reject(options, notice::ctl_plan_unknown(name, ""));
  }
  const RecoveryPlan& plan = config.recovery_plans.at(name);
  if (std::get<RecoveryPlanReport>(status).owner) {
    return reject(options, notice::ctl_points_at_standby(name, plan.site));
  }
  if (!plan.storage_adapter.empty()) {
    return reject(options, notice::ctl_points_in_storage(name, plan.storage_adapter));
  }
  const std::string& directory = config.sites.at(plan.site).journal_dir;
  ControlReply reply;
  Json points = Json::array();
  Table table({"VM", "TIME", "RECEIVED", "IN JOURNAL", "DISKS"});
  for (const std::string& vm : plan.vms) {
    if (directory.empty() || !config.vms.contains(vm)) continue;
    const std::string path = site::journal_path(directory, config.vms.at(vm).domain.uuid);
    if (const auto problem = add_recovery_points(vm, path, points, table)) {
      reply.code = ReplyCode::rejected;
      reply.notices.push_back(*problem);
    }
  }
  if (!options.json && (reply.code == ReplyCode::done || !points.empty())) {
    print_text(table.empty() ? "There are no recovery points\n" : table.str());
  }
  return finish(options, reply, {{"points", points}});
}

}  // namespace

Command site_points_command() {
  static std::string plan;
  return {"points",
          "List the recovery points of a plan at its standby site",
          {plan_argument(plan)},
          [](const Options& options) { return list_recovery_points(options, plan); }};
}

}  // namespace clusterd::ctl
