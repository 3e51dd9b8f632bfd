// `clusterctl backup`, and its subcommands that run a job in the cluster.
#include "clusterd/ctl/backup/backup.h"

#include <fmt/core.h>

#include "clusterd/codec/json_notice.h"
#include "clusterd/ctl/backup/backup_status.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/ctl/core/progress_bar.h"
#include "clusterd/ctl/setup/setup.h"
#include "clusterd/ctl/vm/vm_batch.h"
#include "clusterd/notices/backup.h"
#include "clusterd/notices/backup_status.h"
#include "clusterd/notices/vm_selectors.h"

namespace clusterd::ctl {
namespace {

// Returns the job from the status, or nullopt if the daemon is unavailable or no longer lists it.
std::optional<BackupJobReport> find_backup_job(const Options& options, const std::string& id) {
  const auto fetched = fetch_status(options);
  const auto* status = std::get_if<StatusReport>(&fetched);
  if (status == nullptr) return std::nullopt;
  for (const auto* jobs : {&status->backups.jobs, &status->backups.finished}) {
    const auto job = std::ranges::find(*jobs, id, &BackupJobReport::id);
    if (job != jobs->end()) return *job;
  }
  return std::nullopt;
}

// Only one command runs, so the subcommands share the storage of their arguments.
BackupCommand backup_request;

// Defines a subcommand that queues a job. `arguments` fill in `backup_request`.
Command job_command(const char* name, BackupJobKind kind, const char* help,
                    std::vector<Argument> arguments) {
  static bool no_wait = false;
  arguments.push_back({"--no-wait", &no_wait, "Return as soon as the job is queued"});
  return {name, help, std::move(arguments), [kind](const Options& options) {
            backup_request.kind = kind;
            backup_request.wait = !no_wait;
            return run_backup_job(options, backup_request);
          }};
}

// Without --yes, the operator must repeat the name of the VM, with --confirm or at the prompt (D8).
Command with_confirmation(Command command) {
  static std::string repeated;
  command.arguments.push_back(
      {"--confirm", &repeated, "Repeat the name of the VM here instead of at the prompt"});
  command.run = [run = command.run](const Options& options) {
    const BackupCommand& request = backup_request;
    const std::string warning =
        fmt::format("The restore point {} of {} will be lost for good.", request.point, request.vm);
    if (repeated.empty() ? ask_to_confirm(options, warning, request.vm) : repeated == request.vm) {
      return run(options);
    }
    return reject(options, notice::ctl_delete_point_not_confirmed(request.vm, request.point));
  };
  return command;
}

Command cancel_job_command() {
  static std::string target;
  return {"cancel",
          "Cancel a job, or all jobs of a VM",
          {{.name = "job",
            .target = &target,
            .help = "Id of the job, or name of the VM",
            .required = true}},
          [](const Options& options) {
            const auto job = TaskId::parse(target);
            return run_command(options,
                               job ? CancelBackup{job->entry, ""} : CancelBackup{{}, target});
          }};
}

}  // namespace

ControlReply follow_backup_job(const Options& options, const ControlRequest& request) {
  ProgressBar bar(options);
  std::string job;
  ControlReply reply = send_request(options, request, [&](const ControlReply& progress) {
    for (const Json& step : notice_json(progress.notices)) {
      const Json& args = step.at("args");
      job = args.value("job", job);
      const auto total = args.value("total", std::uint64_t{0});
      const bool unmeasured = args.contains("total") && total == 0;
      bar.show(unmeasured ? fmt::format("Job {} is running", job) : field(step, "message"),
               args.value("done", std::uint64_t{0}), total);
    }
  });
  if (reply.code == ReplyCode::unknown && !job.empty()) {
    reply.notices.push_back(notice::ctl_backup_job_detached(job));
  }
  return reply;
}

int run_backup_job(const Options& options, const ControlRequest& request) {
  const ControlReply reply = follow_backup_job(options, request);
  // The job is only in the status of all VMs, and the text shows only the checks of a test.
  const auto* command = std::get_if<BackupCommand>(&request);
  const bool is_shown = options.json || command == nullptr || command->kind == BackupJobKind::test;
  const auto job =
      is_shown && !reply.payload.empty() ? find_backup_job(options, reply.payload) : std::nullopt;
  if (job && !options.json) print_text(format_test_checks(*job));
  return finish(options, reply, {{"job", job ? json_of(*job) : Json()}});
}

Commands backup_commands() {
  using Kind = BackupJobKind;
  BackupCommand& request = backup_request;
  const Argument vm{
      .name = "vm", .target = &request.vm, .help = "Name of the VM", .required = true};
  const Argument repository{.name = "repository",
                            .target = &request.repository,
                            .help = "Name of the repository",
                            .required = true};
  const Argument other{"--repository", &request.repository,
                       "A declared repository (default: that of the VM's policy)"};
  const Commands backup{
      backup_status_command(),
      backup_list_command(),
      for_each_vm(job_command(
          "now", Kind::backup, "Back up a VM",
          {vm,
           {"--name", &request.point_name, "Name the point, and keep it until it is deleted"},
           other})),
      with_vm_selector(backup_restore_command(),
                       {.name = "vm",
                        .options_for_one = {"--as", "--disk", "--accept-disks"},
                        .loss = notice::ctl_batch_restore}),
      for_one_vm(backup_files_command()),
      for_each_vm(job_command(
          "test", Kind::test, "Boot a restore point in isolation and run its health checks",
          {vm, {"point", &request.point, "Id or name (default: the newest point)"}, other})),
      with_vm_selector(
          with_confirmation(
              job_command("delete", Kind::delete_point, "Delete a restore point",
                          {vm, {"point", &request.point, "Id or name", true}, other})),
          {.name = "vm", .options_for_one = {"--confirm"}, .loss = notice::ctl_batch_delete_point}),
      for_each_vm(job_command("copy", Kind::copy,
                              "Copy the restore points of a VM to its second repository", {vm})),
      for_each_vm(cancel_job_command()),
      backup_init_command(),
      replace_password_command(),
      job_command("scan", Kind::scan, "Count the restore points in a repository, and detect losses",
                  {repository}),
      job_command("check", Kind::check, "Verify a repository and a part of its data", {repository}),
      job_command("prune", Kind::prune, "Apply the retention rules to a repository and free space",
                  {repository})};
  return {{.name = "backup", .help = "Back up, restore and test VMs", .subcommands = backup},
          backup_server_command()};
}

}  // namespace clusterd::ctl
