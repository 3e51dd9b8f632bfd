// The parts that the subcommands of `clusterctl backup` share.
#pragma once

#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/backup/protocol/protocol.h"
#include "clusterd/ctl/core/command.h"

namespace clusterd::ctl {

[[nodiscard]] Command backup_init_command();
[[nodiscard]] Command backup_list_command();
[[nodiscard]] Command backup_status_command();
[[nodiscard]] Command backup_restore_command();
[[nodiscard]] Command backup_files_command();
[[nodiscard]] Command backup_server_command();

// Sends a request that waits for a job, and returns the final reply. Meanwhile it draws a progress
// bar on a terminal, or prints each progress reply with --json. The bar uses the arguments `done`
// and `total` of a notice. A job may run for hours, so the timeout counts from the latest reply.
[[nodiscard]] ControlReply follow_backup_job(const Options& options, const ControlRequest& request);
// Calls follow_backup_job(), prints the result and returns the exit code. If the reply's payload is
// the id of a job, the result includes that job.
[[nodiscard]] int run_backup_job(const Options& options, const ControlRequest& request);

// Does what `backup restore VM POINT --overwrite` does, and returns the result.
[[nodiscard]] ControlReply overwrite_from_point(const Options& options, const std::string& vm,
                                                const std::string& point);

// The options that select a repository for a command that reads it directly.
struct RepositoryArguments {
  std::string repository;  // a declared name or, with `password_file`, a location
  std::string password_file;
  std::set<std::string> secrets;  // each is VARIABLE=FILE
  std::string ca_file{};
};
// Appends --repository and the options for a location. `target` must have static storage duration.
void add_repository_arguments(Command& command, RepositoryArguments& target);

struct SelectedRepository {
  std::string name;  // empty if the repository was given by its location
  mover::Repository access;
  std::string vm;  // for the mover: the UUID of the VM if it is declared, and otherwise its name
  UtcOffsets utc_offsets{};  // of cluster.time_zone; empty without one, and for a location
  std::string declared_vm{};  // the name of `vm`, if it is declared
};

// Returns whether the status has a successful backup or copy into the repository.
[[nodiscard]] bool has_stored_points(const StatusReport& status, const std::string& repository);

// Returns the repository of the arguments, or else that of the VM's policy, or else all declared
// ones. The list is never empty. `vm` may be empty. A location needs no daemon.
[[nodiscard]] std::variant<std::vector<SelectedRepository>, ControlReply> find_repositories(
    const Options& options, const RepositoryArguments& arguments, const std::string& vm);
// Like find_repositories(), but fails if there is more than one.
[[nodiscard]] std::variant<SelectedRepository, ControlReply> find_repository(
    const Options& options, const RepositoryArguments& arguments, const std::string& vm);

// Returns the notice for a failure of the mover in this repository.
[[nodiscard]] Notice describe_failure(const SelectedRepository& repository,
                                      const mover::Failure& failure);

// Returns the reply for a failure to read `point`. Reports damage to the cluster, which declares
// the repository as `declared`, so that it raises an alarm. `declared` is empty if there is no
// cluster.
[[nodiscard]] ControlReply report_failure(const Options& options,
                                          const SelectedRepository& repository,
                                          const std::string& declared, const std::string& point,
                                          const mover::Failure& failure);

}  // namespace clusterd::ctl
