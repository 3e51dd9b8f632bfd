#include "resource-agents/backup/backup_adapter.h"

#include <atomic>
#include <map>

#include "clusterd/base/text.h"
#include "resource-agents/backup/backup_job.h"
#include "resource-agents/backup/freeze.h"
#include "resource-agents/backup/instant_server.h"
#include "resource-agents/backup/job_directory.h"
#include "resource-agents/backup/mover_job.h"
#include "resource-agents/backup/protocol/from_model.h"
#include "resource-agents/backup/restore_job.h"
#include "resource-agents/backup/restore_test.h"
#include "resource-agents/libvirt/helper_domains.h"

namespace clusterd::backup {
namespace {

constexpr Duration kProgressInterval{500};
constexpr Duration kCleanupConnectTimeout{1000};

BackupResult perform_job(JobContext& context, const RunBackupJob& request) {
  try {
    if (request.kind == BackupJobKind::backup) return run_backup(context, request);
    if (request.kind == BackupJobKind::restore) return run_restore(context, request);
    if (request.kind == BackupJobKind::test) return run_restore_test(context, request);
    return mover::run_repository_job(request, mover_options(context), context.cancelled);
  } catch (const std::exception& error) {
    return failed_job(BackupError::other, error.what());
  }
}

// Returns the result of a job that could not begin.
BackupResult unstarted_job(BackupError error, const std::string& detail) {
  BackupResult result = failed_job(error, detail);
  result.untouched = true;
  return result;
}

}  // namespace

struct JobSignals {
  std::atomic<bool> cancelled{false};
  std::atomic<bool> may_seal{false};
};

// The state that the threads share. It lives until the last of them has ended.
class BackupAdapter::Shared : public std::enable_shared_from_this<Shared> {
 public:
  Shared(std::shared_ptr<JobRunner> runner, Sink<BackupEvent>& sink)
      : runner_(std::move(runner)), options_(runner_->options()), sink_(sink) {}

  void post(BackupEvent event) {
    runner_->unless_closed([&] { sink_.post(std::move(event)); });
  }

  // Runs `body` on a new thread. Fails if there are no resources for one.
  Status start(std::function<void(libvirt::Session&)> body) {
    return runner_->start([self = shared_from_this(),
                           body = std::move(body)](libvirt::Session& session) { body(session); });
  }

  void run_job(libvirt::Session& session, const RunBackupJob& request, const JobSignals& signals) {
    std::vector<mover::Repository> repositories{mover::repository_of(request.repository)};
    if (request.copy_to) repositories.push_back(mover::repository_of(*request.copy_to));
    BackupResult result;
    const auto perform = [&](JobContext& context) {
      connect_to_engine(context, request.job, signals);
      result = perform_job(context, request);
      if (result.error && context.cancelled()) result.error = BackupError::cancelled;
    };
    const Status begun = runner_->run_job(
        session, [&signals] { return signals.cancelled.load(); }, perform, repositories);
    if (!begun) {
      if (request.quiesce != Quiesce::never && request.kind == BackupJobKind::backup) {
        post(GuestThawed{request.vm.id, true, ""});
      }
      return post(BackupJobEnded{request.job,
                                 unstarted_job(BackupError::scratch_full, begun.error().message)});
    }
    // A stopping daemon posts no result. Its successor reports the job as interrupted.
    if (runner_->stopping() && result.error) return;
    post(BackupJobEnded{request.job, result});
    if (result.error == BackupError::cancelled || result.error == BackupError::interrupted ||
        result.error == BackupError::scratch_full || result.error == BackupError::other) {
      remove_stale_locks(repositories);
    }
  }

  void clean_up(libvirt::Session& session) {
    std::vector<mover::Repository> repositories;
    const auto remove_all = [&]() -> Status {
      if (Status stopped = stop_unused_instant_servers(session, options_); !stopped) return stopped;
      const auto directories = list_job_directories(options_.scratch_dir);
      if (!directories) return directories.error();
      if (directories.value().empty()) return ok_status();
      Status outcome = session.ensure(libvirt::Clock::now() + kCleanupConnectTimeout);
      if (outcome) outcome = libvirt::remove_helper_domains(session, options_.firmware.swtpm_dir);
      if (!outcome) return outcome;
      for (const std::string& directory : directories.value()) {
        const auto used = repositories_of_job(directory);
        const Status removed = remove_job_directory(session, directory);
        if (removed) repositories.insert(repositories.end(), used.begin(), used.end());
        if (!removed) outcome = removed;
      }
      return outcome;
    };
    if (!runner_->persist(remove_all)) return;
    runner_->set_cleaned_up();
    cleaned_up_ = true;
    report_cleanup();
    remove_stale_locks(repositories);
  }

  // Posts BackupsCleanedUp once the engine has asked for it and the cleanup is complete.
  void report_cleanup(bool requested = false) {
    if (requested) cleanup_requested_ = true;
    if (cleaned_up_ && cleanup_requested_.exchange(false)) post(BackupsCleanedUp{});
  }

  std::map<OpId, std::weak_ptr<JobSignals>> jobs;  // main loop only

 private:
  void connect_to_engine(JobContext& context, OpId job, const JobSignals& signals) {
    context.may_seal = [&signals] { return signals.may_seal.load(); };
    context.progress = [this, job, next = libvirt::Clock::now()](std::uint64_t done,
                                                                 std::uint64_t total) mutable {
      if (libvirt::Clock::now() < next) return;
      next = libvirt::Clock::now() + kProgressInterval;
      post(BackupJobProgressed{job, {done, total}});
    };
    context.post = [this](BackupEvent event) { post(std::move(event)); };
  }

  // Only this host can prove at once that the lock of a killed restic is stale.
  void remove_stale_locks(const std::vector<mover::Repository>& repositories) {
    for (const mover::Repository& repository : repositories) {
      if (runner_->stopping()) return;
      const auto outcome = mover::run_mover(repository, mover::Unlock{}, {options_.mover},
                                            [this] { return runner_->stopping(); });
      if (const auto* failure = std::get_if<mover::Failure>(&outcome)) {
        options_.log("A stale lock may remain in a backup repository: " + failure->message);
      }
    }
  }

  const std::shared_ptr<JobRunner> runner_;
  const BackupOptions& options_;
  Sink<BackupEvent>& sink_;
  std::atomic<bool> cleaned_up_{false};
  std::atomic<bool> cleanup_requested_{false};
};

BackupAdapter::BackupAdapter(BackupOptions options, GuestAgent& agent, Sink<BackupEvent>& sink)
    : runner_(std::make_shared<JobRunner>(std::move(options), agent)),
      shared_(std::make_shared<Shared>(runner_, sink)) {}

Status BackupAdapter::start() {
  return shared_->start(
      [&shared = *shared_](libvirt::Session& session) { shared.clean_up(session); });
}

BackupAdapter::~BackupAdapter() {
  runner_->close();
}

void BackupAdapter::run(const RunBackupJob& request) {
  std::erase_if(shared_->jobs, [](const auto& job) { return job.second.expired(); });
  const auto signals = std::make_shared<JobSignals>();
  shared_->jobs[request.job] = signals;
  const Status started = shared_->start([&shared = *shared_, request, signals](auto& session) {
    shared.run_job(session, request, *signals);
  });
  if (started) return;
  shared_->post(
      BackupJobEnded{request.job, unstarted_job(BackupError::other, started.error().message)});
}

void BackupAdapter::cancel(const CancelBackupJob& request) {
  if (const auto signals = shared_->jobs[request.job].lock()) signals->cancelled = true;
}

void BackupAdapter::seal(const SealPoint& request) {
  if (const auto signals = shared_->jobs[request.job].lock()) signals->may_seal = true;
}

void BackupAdapter::thaw(const ThawGuest& request) {
  const auto report = [&shared = *shared_, vm = request.vm](const Status& thawed) {
    shared.post(GuestThawed{
        vm, thawed.ok(), thawed ? "" : sanitize_line(thawed.error().message, kBackupDetailLimit)});
  };
  const Status started = shared_->start(
      [report, vm = request.vm](libvirt::Session& session) { report(thaw_guest(session, vm)); });
  if (!started) report(started);
}

void BackupAdapter::clean_up(const CleanUpBackups&) {
  shared_->report_cleanup(true);
}

}  // namespace clusterd::backup
