// The subcommands of `clusterctl backup` that use a repository directly, through clusterd-mover.
#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <filesystem>

#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/backup/protocol/listed_point.h"
#include "clusterd/backup/protocol/mover_process.h"
#include "clusterd/base/rfc3339.h"
#include "clusterd/base/units.h"
#include "clusterd/codec/json_points.h"
#include "clusterd/ctl/backup/backup.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/known_names.h"
#include "clusterd/ctl/core/repeat_checks.h"
#include "clusterd/ctl/core/table.h"
#include "clusterd/ctl/core/vm_queries.h"
#include "clusterd/ctl/vm/vm_batch.h"
#include "clusterd/engine/data/backup/policy.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/identity.h"
#include "clusterd/notices/readiness.h"
#include "clusterd/notices/render.h"

namespace clusterd::ctl {
namespace {

using Selections = std::vector<SelectedRepository>;

// The mover has another working directory. It reports an empty path as unreadable.
std::string absolute_file(const std::string& path) {
  std::error_code error;
  return std::filesystem::absolute(path, error);
}

std::variant<Selections, ControlReply> select_location(const RepositoryArguments& arguments,
                                                       const std::string& vm) {
  const std::string& location = arguments.repository;
  mover::Repository access;
  access.location = location.find(':') == location.npos ? absolute_file(location) : location;
  access.password_file = absolute_file(arguments.password_file);
  if (!arguments.ca_file.empty()) access.ca_file = absolute_file(arguments.ca_file);
  for (const std::string& secret : arguments.secrets) {
    const std::size_t equals = secret.find('=');
    if (equals == secret.npos) {
      return ControlReply{ReplyCode::usage, {notice::ctl_repository_secret_invalid()}};
    }
    access.secret_files[secret.substr(0, equals)] = absolute_file(secret.substr(equals + 1));
  }
  return Selections{{"", std::move(access), vm}};
}

const std::string& label_of(const SelectedRepository& repository) {
  return repository.name.empty() ? repository.access.location : repository.name;
}

// Returns the local time of `zone`, with its offset from UTC.
std::string format_in_zone(ClusterTime at, const UtcOffsets& zone) {
  if (zone.empty()) return format_time(at);
  const Duration offset = utc_offset_at(zone, at);
  const auto total_minutes = std::chrono::abs(offset) / std::chrono::minutes(1);
  std::string local = format_time(at + offset);
  local.pop_back();  // the "Z"
  return fmt::format("{}{}{:02}:{:02}", local, offset < Duration(0) ? '-' : '+', total_minutes / 60,
                     total_minutes % 60);
}

// Adds a notice for each other VM whose points have the name of the selected, declared VM.
void add_namesakes(const SelectedRepository& repository, const std::vector<mover::Point>& points,
                   ControlReply& reply) {
  std::set<std::string> others;
  for (const mover::Point& point : points) {
    if (repository.declared_vm.empty() || point.vm_name != repository.declared_vm) continue;
    if (point.vm == repository.vm || !others.insert(point.vm).second) continue;
    reply.notices.push_back(notice::points_of_namesake(point.vm_name, point.vm));
  }
}

// A repository that fails does not hide the points of the others, but makes the command fail.
// `selected` has the UUIDs of the VMs that a selector matches, and is empty without one.
int list_points(const Options& options, const RepositoryArguments& arguments, const std::string& vm,
                const std::set<std::string>& selected) {
  const auto found = find_repositories(options, arguments, vm);
  if (const auto* failed = std::get_if<ControlReply>(&found)) return finish(options, *failed);
  ControlReply reply;
  RestorePointList list;
  auto& points = list.points;
  Table table(
      {"VM", "POINT", "TIME", "NAME", "CONSISTENCY", "SIZE", "ADDED", "REPOSITORY", "DISKS"});
  for (const SelectedRepository& repository : std::get<Selections>(found)) {
    const auto listed = mover::run_mover(repository.access, mover::List{});
    if (const auto* failure = std::get_if<mover::Failure>(&listed)) {
      reply.code = ReplyCode::rejected;
      reply.notices.push_back(describe_failure(repository, *failure));
      continue;
    }
    if (const std::string& cause = std::get<mover::Points>(listed).unreadable; !cause.empty()) {
      reply.code = ReplyCode::rejected;
      reply.notices.push_back(
          describe_failure(repository, {mover::FailureCode::repository_damaged, cause}));
    }
    const std::vector<mover::Point>& all = std::get<mover::Points>(listed).points;
    add_namesakes(repository, all, reply);
    // A name stands for its declared VM, or else for the one with the newest point.
    std::map<std::string, std::string> owners;
    for (const mover::Point& point : all) owners[point.vm_name] = point.vm;
    if (!repository.declared_vm.empty()) owners[vm] = repository.vm;
    // The owner may have points under a former name.
    const std::string& owner = owners.contains(vm) ? owners.at(vm) : repository.vm;
    // The name also finds the points of its earlier VMs, which are shown by their UUIDs.
    for (const mover::Point& point : all) {
      const bool matches = point.vm == repository.vm || point.vm == owner || point.vm_name == vm;
      if (!vm.empty() && !matches) continue;
      if (!selected.empty() && !selected.contains(point.vm)) continue;
      points.push_back(mover::report_point(label_of(repository), point));
      const UtcOffsets& zone = std::get<Selections>(found).front().utc_offsets;
      table.add({owners.at(point.vm_name) == point.vm ? point.vm_name : point.vm, point.id,
                 format_in_zone(ClusterTime{point.time_ms}, zone), or_dash(point.name),
                 point.consistency, format_size(point.size), format_size(point.bytes_added),
                 label_of(repository), format_point_disks(point.disks)});
    }
  }
  // A location is read without a cluster, so its names cannot be checked.
  if (points.empty() && reply.code == ReplyCode::done && arguments.password_file.empty()) {
    reply = check_known_names(options, vm).value_or(reply);
  }
  if (!options.json && (reply.code == ReplyCode::done || !points.empty())) {
    print_text(table.empty() ? "There are no restore points\n" : table.str());
  }
  return finish(options, reply, Json::parse(points_json(list)));
}

// Fails if the cluster has used a declared repository that this node does not find. A new one in
// the empty mount point would receive this node's backups, and they would count as successful.
std::optional<ControlReply> check_not_hidden(const Options& options,
                                             const SelectedRepository& repository) {
  if (repository.name.empty()) return std::nullopt;
  const auto status = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&status)) return *failed;
  if (!has_stored_points(std::get<StatusReport>(status), repository.name)) return std::nullopt;
  const auto listed = mover::run_mover(repository.access, mover::List{});
  const auto* failure = std::get_if<mover::Failure>(&listed);
  if (failure == nullptr) return std::nullopt;
  return ControlReply{ReplyCode::rejected,
                      {failure->code == mover::FailureCode::repository_missing
                           ? notice::ctl_repository_has_points(repository.name)
                           : describe_failure(repository, *failure)}};
}

int initialize_repository(const Options& options, const RepositoryArguments& arguments,
                          bool force) {
  const auto found = find_repository(options, arguments, "");
  if (const auto* failed = std::get_if<ControlReply>(&found)) return finish(options, *failed);
  const auto& repository = std::get<SelectedRepository>(found);
  if (const auto hidden = force ? std::nullopt : check_not_hidden(options, repository)) {
    return finish(options, *hidden);
  }
  const auto outcome = mover::run_mover(repository.access, mover::Initialize{});
  if (const auto* failure = std::get_if<mover::Failure>(&outcome)) {
    return reject(options, describe_failure(repository, *failure));
  }
  const bool created = std::get<mover::Initialized>(outcome).created;
  const auto& result = created ? notice::ctl_repository_created : notice::ctl_repository_exists;
  ControlReply reply{ReplyCode::done, {result(label_of(repository))}};
  // Until their next check, the nodes would raise an alarm about the missing repository.
  if (created && !repository.name.empty()) {
    if (const ControlReply checked = repeat_checks(options); checked.code != ReplyCode::done) {
      reply.notices.push_back(notice::doctor_recheck_failed(checked.notices));
    }
  }
  return finish(options, reply);
}

Argument secret_argument(RepositoryArguments& target) {
  return {.name = "--secret",
          .target = &target.secrets,
          .help = "VARIABLE=FILE: a credential for that location, such as AWS_ACCESS_KEY_ID",
          .needs = "--password-file"};
}

Argument ca_file_argument(RepositoryArguments& target) {
  return {.name = "--ca-file",
          .target = &target.ca_file,
          .help = "File with the certificate that verifies the server at that location",
          .needs = "--password-file"};
}

}  // namespace

bool has_stored_points(const StatusReport& status, const std::string& repository) {
  return std::ranges::any_of(status.backups.vms, [&](const VmBackupReport& vm) {
    return (vm.backup.success && vm.backup.success->repository == repository) ||
           (vm.copy.success && vm.copy.success->copy_to == repository);
  });
}

void add_repository_arguments(Command& command, RepositoryArguments& target) {
  command.arguments.insert(
      command.arguments.end(),
      {{"--repository", &target.repository,
        "A declared repository, or a location (default: that of the VM's policy)"},
       {.name = "--password-file",
        .target = &target.password_file,
        .help = "File with the password of the repository at that location",
        .needs = "--repository"},
       secret_argument(target),
       ca_file_argument(target)});
}

std::variant<Selections, ControlReply> find_repositories(const Options& options,
                                                         const RepositoryArguments& arguments,
                                                         const std::string& vm) {
  if (!arguments.password_file.empty()) return select_location(arguments, vm);
  const auto stored =
      vm.empty() ? fetch_configuration(options) : fetch_configuration_of(options, {vm});
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return *failed;
  const auto& config = std::get<Configuration>(stored);
  std::string wanted = arguments.repository;
  std::string subject = vm;
  if (const auto declared = config.vms.find(vm); declared != config.vms.end()) {
    subject = declared->second.domain.uuid.str();
    const BackupPolicy* policy = backup_policy(config, declared->second);
    if (wanted.empty() && policy != nullptr) wanted = policy->repository;
  }
  Selections selected;
  std::vector<std::string> names;
  for (const auto& [name, repository] : config.repositories) {
    names.push_back(name);
    if (!wanted.empty() && name != wanted) continue;
    selected.push_back({name, mover::repository_of(repository), subject, config.cluster.utc_offsets,
                        config.vms.contains(vm) ? vm : ""});
  }
  if (!selected.empty()) return selected;
  return ControlReply{ReplyCode::rejected,
                      {wanted.empty() ? notice::ctl_repository_none()
                                      : notice::ctl_repository_unknown(wanted, names)}};
}

std::variant<SelectedRepository, ControlReply> find_repository(const Options& options,
                                                               const RepositoryArguments& arguments,
                                                               const std::string& vm) {
  const auto found = find_repositories(options, arguments, vm);
  if (const auto* failed = std::get_if<ControlReply>(&found)) return *failed;
  const auto& candidates = std::get<Selections>(found);
  if (candidates.size() == 1) return candidates.front();
  std::vector<std::string> names;
  for (const SelectedRepository& candidate : candidates) names.push_back(candidate.name);
  return ControlReply{ReplyCode::rejected, {notice::ctl_repository_ambiguous(names)}};
}

Notice describe_failure(const SelectedRepository& repository, const mover::Failure& failure) {
  return notice::ctl_repository_failed(label_of(repository),
                                       yaml_value(mover::error_of(failure.code)), failure.message);
}

ControlReply report_failure(const Options& options, const SelectedRepository& repository,
                            const std::string& declared, const std::string& point,
                            const mover::Failure& failure) {
  ControlReply reply{ReplyCode::rejected, {describe_failure(repository, failure)}};
  if (failure.code == mover::FailureCode::point_missing && !repository.declared_vm.empty()) {
    const auto listed = mover::run_mover(repository.access, mover::List{repository.declared_vm});
    if (const auto* found = std::get_if<mover::Points>(&listed)) {
      add_namesakes(repository, found->points, reply);
    }
  }
  if (failure.code != mover::FailureCode::repository_damaged || declared.empty()) return reply;
  const ControlReply reported = send_request(
      options,
      BackupCommand{
          .kind = BackupJobKind::check, .repository = declared, .point = point, .damaged = true});
  reply.notices.insert(reply.notices.end(), reported.notices.begin(), reported.notices.end());
  return reply;
}

Command backup_list_command() {
  static std::string vm;
  static RepositoryArguments repository;
  static std::set<std::string> selected;
  Command command{
      "list",
      "List the restore points in a repository",
      {{"vm", &vm, "List only the points of this VM, which need not be declared"}},
      [](const Options& options) { return list_points(options, repository, vm, selected); }};
  add_repository_arguments(command, repository);
  const auto take_uuids = [](const std::vector<VmReport>& vms) {
    for (const VmReport& one : vms) selected.insert(one.uuid);
  };
  return with_vm_selector(std::move(command), {.name = "vm", .take_all = take_uuids});
}

Command backup_init_command() {
  static RepositoryArguments repository;
  static bool force = false;
  return {"init",
          "Create a repository, unless it exists",
          {{"repository", &repository.repository, "A declared repository, or a location", true},
           {"--password-file", &repository.password_file,
            "File with the password for the repository at that location"},
           secret_argument(repository),
           ca_file_argument(repository),
           {"--force", &force, "Create it even if the cluster has stored restore points there"}},
          [](const Options& options) { return initialize_repository(options, repository, force); }};
}

}  // namespace clusterd::ctl
