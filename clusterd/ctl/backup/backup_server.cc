// `clusterctl backup-server`: the commands for the server of an append-only repository. They need
// no daemon, and take all their settings from the command line, which no node can change.
#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <functional>

#include "clusterd/backup/protocol/mover_process.h"
#include "clusterd/base/rfc3339.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/backup/backup.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/notices/backup_server.h"

namespace clusterd::ctl {
namespace {

std::string server_activity(const mover::ServerPrune&, const mover::Progress& progress) {
  constexpr std::array<const char*, mover::ServerPrune::kSteps> kNames{
      "Reading the restore points", "Verifying the new data", "Removing the expired points"};
  return kNames.at(std::min<std::size_t>(progress.done, kNames.size() - 1));
}

std::string server_activity(const mover::Copy&, const mover::Progress& progress) {
  if (progress.total == 0) return "Comparing the repositories";
  return fmt::format("Copied {} of {} snapshots", progress.done, progress.total);
}

std::string server_activity(const mover::Quarantine&, const mover::Progress&) {
  return "Verifying the new files";
}

// Runs `action` in the repository at a location, and returns the exit code that `report` returns
// for its reply.
template <class Action, class Report>
int run_at_location(const Options& options, const RepositoryArguments& arguments, Action action,
                    const Report& report) {
  const auto found = find_repository(options, arguments, "");
  if (const auto* failed = std::get_if<ControlReply>(&found)) return finish(options, *failed);
  const auto& repository = std::get<SelectedRepository>(found);
  ProgressBar bar(options);
  mover::Progress progress;
  mover::MoverOptions watching;
  watching.on_progress = [&](const mover::Progress& next) { progress = next; };
  const auto outcome = mover::run_mover(repository.access, action, watching, [&] {
    bar.show(server_activity(action, progress), progress.done, progress.total);
    return false;
  });
  bar.clear();
  if (const auto* failure = std::get_if<mover::Failure>(&outcome)) {
    return reject(options, describe_failure(repository, *failure));
  }
  return report(std::get<0>(outcome));
}

Notice describe_suspicion(const mover::Suspicion& suspicion) {
  using enum mover::Suspicion::Kind;
  const std::string file = sanitize_line(suspicion.file);  // a node has chosen the name
  const ClusterTime arrived{suspicion.arrived_ms};
  switch (suspicion.kind) {
    case duplicated:
      return notice::server_point_duplicated(file, arrived, suspicion.detail);
    case misplaced:
      return notice::server_file_misplaced(file, arrived);
    case false_index:
      return notice::server_index_false(arrived, suspicion.detail);
    case postdated:
      return notice::server_point_postdated(file, arrived, suspicion.detail);
    case backdated:
      return notice::server_point_backdated(file, arrived, suspicion.detail);
    case empty:
      return notice::server_point_empty(file, arrived, suspicion.detail);
    case added_key:
      break;
  }
  return notice::server_key_added(file, arrived);
}

int report_server_prune(const Options& options, const mover::ServerPruned& pruned, bool dry_run) {
  if (!pruned.suspicions.empty()) {
    ControlReply reply{ReplyCode::rejected};
    for (const auto& one : pruned.suspicions) reply.notices.push_back(describe_suspicion(one));
    reply.notices.push_back(notice::server_prune_stopped());
    return finish(options, reply);
  }
  Json points = Json::array();
  Table table({"VM", "POINT", "ARRIVED"});
  for (const mover::Point& point : pruned.points) {
    const std::string arrived = format_time(ClusterTime{point.arrived_ms});
    points.push_back({{"id", point.id}, {"vm", point.vm_name}, {"arrived", arrived}});
    table.add({point.vm_name, point.id, arrived});
  }
  if (!options.json && !table.empty()) print_text(table.str());
  const auto& result = dry_run ? notice::server_would_prune : notice::server_pruned;
  return finish(options, {ReplyCode::done, {result(points.size())}}, {{"points", points}});
}

std::vector<Argument> directory_arguments(RepositoryArguments& target) {
  return {{"directory", &target.repository, "The directory of the repository on this host", true},
          {"--password-file", &target.password_file, "File with its password", true}};
}

Command server_prune_command() {
  static RepositoryArguments repository;
  static mover::ServerPrune request;
  static std::optional<std::uint64_t> min_age;
  static std::array<std::optional<std::uint64_t>, 6> counts;
  Command command{
      "prune", "Apply retention rules that no node can influence, and free space",
      directory_arguments(repository), [](const Options& options) {
        const auto count = [](std::size_t rule) {
          return static_cast<std::uint32_t>(counts.at(rule).value_or(0));
        };
        // Without any rule, all points would stay. The newest one does in any case.
        request.keep = {
            std::max(1U, count(0)),     count(1), count(2), count(3), count(4), count(5),
            std::chrono::days(*min_age)};
        return run_at_location(options, repository, request, [&](const auto& pruned) {
          return report_server_prune(options, pruned, request.dry_run);
        });
      }};
  auto& arguments = command.arguments;
  arguments.push_back({.name = "--min-age-days",
                       .target = &min_age,
                       .help = "Keep every point for this many days after its arrival",
                       .required = true,
                       .max = 36500});
  static constexpr std::pair<const char*, const char*> kRules[] = {
      {"--keep-last", "Also keep this many of the newest points of each VM"},
      {"--keep-hourly", "Also keep the first point of this many hours"},
      {"--keep-daily", "Also keep the first point of this many days, in UTC"},
      {"--keep-weekly", "Also keep the first point of this many weeks"},
      {"--keep-monthly", "Also keep the first point of this many months"},
      {"--keep-yearly", "Also keep the first point of this many years"}};
  for (std::size_t rule = 0; rule < counts.size(); ++rule) {
    arguments.push_back({.name = kRules[rule].first,
                         .target = &counts[rule],
                         .help = kRules[rule].second,
                         .max = limits::kElements});
  }
  arguments.push_back(
      {"--accept", &request.accept, "Accept the reported times, manifests and keys as harmless"});
  arguments.push_back({"--dry-run", &request.dry_run, "Only list the points that have expired"});
  return command;
}

Command server_pull_command() {
  static RepositoryArguments target;
  static RepositoryArguments source;
  Command command{"pull", "Copy the restore points that a repository lacks from another one",
                  directory_arguments(target), [](const Options& options) {
                    const auto found = find_repository(options, target, "");
                    if (const auto* failed = std::get_if<ControlReply>(&found))
                      return finish(options, *failed);
                    const mover::Copy copy{.to = std::get<SelectedRepository>(found).access,
                                           .seals_last = true,
                                           .reports_snapshots = true};
                    return run_at_location(options, source, copy, [&](const mover::Copied& copied) {
                      return finish(
                          options, {ReplyCode::done, {notice::server_pulled(copied.points.size())}},
                          {{"points", copied.points}});
                    });
                  }};
  command.arguments.insert(
      command.arguments.end(),
      {{"--from", &source.repository, "The location of the other repository", true},
       {"--from-password-file", &source.password_file, "File with its password", true},
       {"--secret", &source.secrets,
        "VARIABLE=FILE: a credential for it, such as RESTIC_REST_PASSWORD"},
       {"--ca-file", &source.ca_file, "File with the certificate that verifies its server"}});
  return command;
}

int report_quarantine(const Options& options, const mover::Quarantined& result) {
  ControlReply reply{ReplyCode::done, {notice::server_quarantined(result.moved, result.directory)}};
  for (const auto& [path, cause] : result.problems) {
    reply.notices.push_back(notice::server_file_unhandled(sanitize_line(path), cause));
  }
  if (result.unhandled != 0) {
    reply.code = ReplyCode::rejected;
    reply.notices.push_back(notice::server_quarantine_incomplete(result.unhandled));
  }
  return finish(options, reply, {{"files", result.files}});
}

Command server_quarantine_command() {
  static RepositoryArguments repository;
  static std::optional<ClusterTime> since;
  Command command{"quarantine", "Move aside what the nodes have added since a break-in",
                  directory_arguments(repository), [](const Options& options) {
                    return run_at_location(options, repository, mover::Quarantine{since->ms},
                                           std::bind_front(report_quarantine, options));
                  }};
  command.arguments.push_back(
      {"--since", &since, "A time before the break-in, such as 2026-12-17T03:00:00Z", true});
  return command;
}

}  // namespace

Command backup_server_command() {
  return {
      .name = "backup-server",
      .help = "Maintain an append-only repository on its server, without a cluster",
      .subcommands = {server_prune_command(), server_pull_command(), server_quarantine_command()}};
}

}  // namespace clusterd::ctl
