// `clusterctl backup replace-password`. Both passwords open the repository while the nodes switch.
#include <fmt/core.h>
#include <unistd.h>

#include <filesystem>

#include "clusterd/backup/protocol/mover_process.h"
#include "clusterd/base/text.h"
#include "clusterd/ctl/backup/backup.h"
#include "clusterd/ctl/setup/setup.h"
#include "clusterd/ctl/setup/setup_keys.h"
#include "clusterd/notices/keys.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/setup.h"

namespace clusterd::ctl::setup {
namespace {

// Returns the content of the new password file, or adds a rejection.
std::string read_new_password(Plan& plan) {
  constexpr std::size_t kMaxPassword = 1024;
  const std::string password = trimmed(read_secret("New password: "));  // restic trims it too
  if (password.empty() || password.size() > kMaxPassword ||
      password.find_first_of(std::string_view("\n\r\0", 3)) != password.npos) {
    plan.reject(notice::keys_password_invalid());
  } else if (::isatty(STDIN_FILENO) == 1 && trimmed(read_secret("Repeat it: ")) != password) {
    plan.reject(notice::keys_password_mistyped());
  }
  return password + "\n";
}

// Returns whether every host already uses the password, and no replacement is unfinished.
bool is_password_in_use(Plan& plan, const Targets& members, const std::string& file,
                        const std::string& password) {
  bool in_use = true;
  for (const Target& host : members) {
    const auto compared = run_action(host, {"compare_password", file}, password);
    if (!compared) {
      plan.reject(notice::setup_host_unusable(host.node.name, compared.error().message));
      continue;
    }
    const std::string result = trimmed(compared.value());
    if (result == "conflict") {
      plan.reject(notice::keys_password_pending(host.node.name, file + ".next"));
    }
    in_use = in_use && result == "current";
  }
  return in_use;
}

// restic locks the whole repository to remove a key, which would fail a job between two calls.
Status check_no_job(const Options& options, const std::string& repository) {
  const auto fetched = fetch_status(options);
  if (const auto* failed = std::get_if<ControlReply>(&fetched)) return reply_status(*failed);
  for (const BackupJobReport& job : std::get<StatusReport>(fetched).backups.jobs) {
    if (job.node.empty() || (job.repository != repository && job.copy_to != repository)) continue;
    return Error{fmt::format("the job {} still uses the repository", job.id)};
  }
  return ok_status();
}

// Makes the password in `file` on this host valid. Returns the number of the other keys.
Result<std::uint64_t> set_password(const SelectedRepository& repository, const std::string& file,
                                   const mover::SetPassword& request) {
  mover::Repository access = repository.access;
  access.password_file = file;
  const auto outcome = mover::run_mover(access, request);
  if (const auto* set = std::get_if<mover::PasswordSet>(&outcome)) return set->other_keys;
  return Error{render(describe_failure(repository, std::get<mover::Failure>(outcome)))};
}

// The steps refer to `plan`, which must not be moved afterwards.
void add_password_steps(Plan& plan, const Options& options, const SelectedRepository& repository,
                        const Targets& members, const std::string& password, bool keep_old) {
  const std::string& file = repository.access.password_file;
  const auto change = [&plan, repository, file](bool remove_old, bool is_last) -> Status {
    const auto others = set_password(repository, file + ".next", {file + ".previous", remove_old});
    if (!others) return others.error();
    if (is_last && others.value() != 0) {
      plan.note(notice::keys_other_passwords(repository.name, others.value()));
    }
    return ok_status();
  };
  for (const Target& host : members) {
    plan.add(notice::keys_step_stage_password(host.node.name), host, {"stage_password", file},
             password);
  }
  plan.add(notice::keys_step_add_password(repository.name),
           [=] { return change(false, keep_old); });
  for (const Target& host : members) {
    plan.add(notice::keys_step_switch_password(host.node.name), host, {"switch_password", file});
  }
  if (!keep_old) {
    plan.add(notice::keys_step_remove_password(repository.name), [=] {
      const Status idle = retry([&] { return check_no_job(options, repository.name); });
      return idle ? change(true, true) : idle;
    });
  }
  for (const Target& host : members) {
    plan.add(notice::keys_step_finish_password(host.node.name), host, {"finish_password", file});
  }
  plan.lock(members);
  plan.note(notice::keys_password_replaced(repository.name));
}

int replace_password(const Options& options, const RepositoryArguments& arguments, bool keep_old) {
  const auto found = find_repository(options, arguments, "");
  if (const auto* failed = std::get_if<ControlReply>(&found)) return finish(options, *failed);
  const auto stored = fetch_configuration(options);
  if (const auto* failed = std::get_if<ControlReply>(&stored)) return finish(options, *failed);
  const auto& repository = std::get<SelectedRepository>(found);
  const auto& config = std::get<Configuration>(stored);
  const std::string& file = repository.access.password_file;
  if (config.repositories.at(repository.name).append_only) {
    return reject(options, notice::keys_append_only(repository.name));
  }
  const auto users = secret_users(config)[std::filesystem::path(file).lexically_normal()];
  if (users.size() > 1) return reject(options, notice::keys_password_shared(file, users));
  Plan plan;
  const Targets members = inspect_members(plan);
  const std::string password = plan.rejected() ? "" : read_new_password(plan);
  if (plan.rejected()) return plan.run(options, false);
  if (is_password_in_use(plan, members, file, password)) {
    const auto others = set_password(repository, file, {file, false});
    if (!others) return reject(options, notice::setup_host_unusable(file, others.error().message));
    plan.note(notice::keys_password_unchanged(repository.name));
    if (others.value() != 0)
      plan.note(notice::keys_other_passwords(repository.name, others.value()));
  } else {
    add_password_steps(plan, options, repository, members, password, keep_old);
  }
  return plan.run(options, false);
}

}  // namespace
}  // namespace clusterd::ctl::setup

namespace clusterd::ctl {

Command replace_password_command() {
  static RepositoryArguments repository;
  static bool keep_old = false;
  return {"replace-password",
          "Replace a repository's password with one from standard input or a prompt, over SSH",
          {{"repository", &repository.repository, "A declared repository", true},
           {"--keep-old", &keep_old, "Leave the old password valid for another cluster"}},
          [](const Options& options) {
            return setup::replace_password(options, repository, keep_old);
          }};
}

}  // namespace clusterd::ctl
