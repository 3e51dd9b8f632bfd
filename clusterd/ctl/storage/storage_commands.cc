#include "clusterd/ctl/storage/storage_commands.h"

#include <fmt/core.h>

#include <algorithm>

#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/codec/json_report.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/storage/volume_plan.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/volumes.h"

namespace clusterd::ctl {
namespace {

struct StorageArguments {
  bool unused = false;
  std::set<std::string> volumes;
};
StorageArguments given_storage;

std::string size_or_dash(const std::optional<std::uint64_t>& bytes) {
  return bytes ? format_size(*bytes) : "-";
}

std::string format_pools(const StorageReport& report) {
  if (report.pools.empty()) return render(notice::storage_none_declared()) + "\n";
  Table table({"STORAGE", "KIND", "LOCATION", "SIZE", "FREE", "PROVISIONED", "REACHED BY"});
  std::string problems;
  for (const PoolReport& pool : report.pools) {
    std::string provisioned = format_size(pool.provisioned);
    if (pool.size) {
      provisioned += fmt::format(" ({:.0f}%)", 100 * static_cast<double>(pool.provisioned) /
                                                   static_cast<double>(*pool.size));
    }
    table.add({pool.name, pool.kind, pool.location.empty() ? "-" : pool.location,
               size_or_dash(pool.size), size_or_dash(pool.free), provisioned,
               pool.reached_by.empty() ? "-" : joined(pool.reached_by)});
    for (const auto& [node, detail] : pool.problems) {
      problems += render(notice::storage_unreachable_from(pool.name, node, detail)) + "\n";
    }
    if (pool.unchecked.empty()) continue;
    problems += render(notice::storage_unchecked_from(pool.name, pool.unchecked)) + "\n";
  }
  return table.str() + (problems.empty() ? "" : "\n" + problems);
}

std::string format_volumes(const StorageReport& report) {
  if (report.volumes.empty() && given_storage.unused) {
    return render(notice::volumes_none_unused()) + "\n";
  }
  Table table({"VOLUME", "SIZE", "USED BY"});
  for (const VolumeReport& volume : report.volumes) {
    const std::string unused = volume.deleting ? "being deleted" : "unused";
    table.add({volume.name.str(), format_size(volume.record.size),
               volume.used_by.empty() ? fmt::format("{} (last: {})", unused, volume.record.vm)
                                      : volume.used_by});
  }
  return table.str();
}

template <std::string (*kFormat)(const StorageReport&)>
int show_storage(const Options& options) {
  auto fetched = fetch_storage(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  auto& report = std::get<StorageReport>(fetched);
  if (given_storage.unused) {
    std::erase_if(report.volumes, [](const VolumeReport& one) { return !one.used_by.empty(); });
  }
  options.json ? print_json_text(to_json(report)) : print_text(kFormat(report));
  return 0;
}

// Nothing is deleted unless all volumes exist and are unused.
int delete_volumes(const Options& options) {
  const auto fetched = fetch_storage(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return finish(options, *failed);
  const auto& known = std::get<StorageReport>(fetched).volumes;
  std::vector<VolumeName> volumes;
  for (const std::string& text : given_storage.volumes) {
    if (std::ranges::count(text, '/') != 1) {
      return finish(options, {ReplyCode::usage, {notice::volume_name_invalid(text)}});
    }
    const auto found =
        std::ranges::find(known, text, [](const VolumeReport& one) { return one.name.str(); });
    if (found == known.end()) return reject(options, notice::volume_unknown(text));
    if (!found->used_by.empty())
      return reject(options, notice::volume_in_use(text, found->used_by));
    volumes.push_back(found->name);
  }
  const Notice warning = notice::volume_deletion_warning(given_storage.volumes);
  if (!ask_to_confirm(options, render(warning) + ". Continue?")) {
    return finish(options, {ReplyCode::rejected, {warning, notice::ctl_not_confirmed()}});
  }
  ControlReply all;
  for (auto volume = volumes.begin(); volume != volumes.end() && all.code == ReplyCode::done;
       ++volume) {
    const ControlReply reply =
        run_long_task(options, VolumeCommand{{VolumeAction::remove, *volume}});
    all.notices.insert(all.notices.end(), reply.notices.begin(), reply.notices.end());
    all.code = reply.code;
  }
  return finish(options, all);
}

}  // namespace

Commands storage_commands() {
  const Commands commands{
      {"list",
       "Show the capacity of each storage, and the nodes that reach it",
       {},
       show_storage<format_pools>},
      {"volumes",
       "List the volumes and their VMs",
       {{"--unused", &given_storage.unused, "List only the volumes that no VM has"}},
       show_storage<format_volumes>},
      {"delete",
       "Destroy unused volumes",
       {{.name = "volume",
         .target = &given_storage.volumes,
         .help = "One or more volumes, each as STORAGE/NAME",
         .required = true}},
       delete_volumes}};
  return {{.name = "storage",
           .help = "Show the declared storage and its volumes, or delete unused volumes",
           .run = show_storage<format_pools>,
           .subcommands = commands}};
}

}  // namespace clusterd::ctl
