#include "clusterd/backup/backup_adapter.h"

#include <atomic>
#include <map>
#include <sstream>

#include "clusterd/backup/abandoned_guests.h"
#include "clusterd/backup/backup_job.h"
#include "clusterd/backup/freeze.h"
#include "clusterd/backup/instant_server.h"
#include "clusterd/backup/mover_job.h"
#include "clusterd/backup/protocol/from_model.h"
#include "clusterd/backup/repository_scan.h"
#include "clusterd/backup/restore_job.h"
#include "clusterd/backup/restore_test.h"
#include "clusterd/backup/snapshot_job.h"
#include "clusterd/base/text.h"
#include "resource-agents/block/capture/capture.h"
#include "resource-agents/block/guest/active_domain.h"

namespace clusterd::backup {
namespace {

constexpr Duration kProgressInterval{500};

BackupResult perform_job(block::JobContext& context, const RunBackupJob& request,
                         const BackupHooks& hooks) {
  try {
    if (request.snapshot) return run_snapshot_job(context, request, hooks);
    if (request.kind == BackupJobKind::backup) return run_backup(context, request, hooks);
    if (request.kind == BackupJobKind::restore) return run_restore(context, request);
    if (request.kind == BackupJobKind::test) return run_restore_test(context, request);
    if (request.kind == BackupJobKind::scan)
      return run_scan(request, mover_options(context), context.cancelled);
    return mover::run_repository_job(request, mover_options(context), context.cancelled);
  } catch (const std::exception& error) {
    return failed_job(BackupError::other, error.what());
  }
}

// Returns a line for the note of a job whose mover may leave a lock in this repository.
std::string unlock_request(const RepositoryAccess& access) {
  return mover::encode_request({mover::repository_of(access), mover::Unlock{}}) + "\n";
}

// Returns the result of a job that could not begin.
BackupResult unstarted_job(BackupError error, const std::string& detail) {
  BackupResult result = failed_job(error, detail);
  result.untouched = true;
  return result;
}

Status remove_unused_bitmaps(block::JobContext& context, const RemoveBitmaps& request) {
  if (Status free = context.await_capture(request.vm, request.prefix, {}); !free) return free;
  const auto domain = block::find_active_domain(context.session, request.vm);
  if (!domain) return domain.error();
  if (!domain.value() || !block::is_guest_running(domain.value().get())) return ok_status();
  return block::remove_bitmaps(
      {context.session, domain.value().get()},
      [&](const std::string& name) { return name.starts_with(request.prefix); });
}

}  // namespace

struct JobSignals {
  std::atomic<bool> cancelled{false};
  std::atomic<bool> may_seal{false};
};

// The state that the threads share. It lives until the last of them has ended.
class BackupAdapter::Shared : public std::enable_shared_from_this<Shared> {
 public:
  Shared(std::shared_ptr<block::JobRunner> runner, Sink<BackupEvent>& sink)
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
    std::string unlocks = request.snapshot ? "" : unlock_request(request.repository);
    if (request.copy_to) unlocks += unlock_request(*request.copy_to);
    const BackupHooks hooks{[this](BackupEvent event) { post(std::move(event)); },
                            [&signals] { return signals.may_seal.load(); }};
    BackupResult result;
    const auto perform = [&](block::JobContext& context) {
      forward_progress(context, request.job);
      result = perform_job(context, request, hooks);
      if (result.error && context.cancelled()) result.error = BackupError::cancelled;
    };
    const Status begun = runner_->run_job(
        session, [&signals] { return signals.cancelled.load(); }, perform, unlocks);
    if (!begun) {
      if (request.quiesce != Quiesce::never) {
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
      remove_stale_locks(unlocks);
    }
  }

  void clean_up(libvirt::Session& session) {
    if (const Status recorded = record_job_places(options_); !recorded) {
      options_.log("Only the next daemon will clean up after a job: " + recorded.error().message);
    }
    const auto notes =
        runner_->clean_up(session, [&] { return stop_unused_instant_servers(session, options_); });
    if (!notes) return;
    cleaned_up_ = true;
    report_cleanup();
    for (const std::string& note : *notes) remove_stale_locks(note);
  }

  // Posts BackupsCleanedUp once the engine has asked for it and the cleanup is complete.
  void report_cleanup(bool requested = false) {
    if (requested) cleanup_requested_ = true;
    if (cleaned_up_ && cleanup_requested_.exchange(false)) post(BackupsCleanedUp{});
  }

  std::map<OpId, std::weak_ptr<JobSignals>> jobs;  // main loop only

 private:
  void forward_progress(block::JobContext& context, OpId job) {
    context.progress = [this, job, next = libvirt::Clock::now()](std::uint64_t done,
                                                                 std::uint64_t total) mutable {
      if (libvirt::Clock::now() < next) return;
      next = libvirt::Clock::now() + kProgressInterval;
      post(BackupJobProgressed{job, {done, total}});
    };
  }

  // Only this host can prove at once that the lock of a killed restic is stale.
  void remove_stale_locks(const std::string& unlocks) {
    std::istringstream lines(unlocks);
    for (std::string line; std::getline(lines, line) && !runner_->stopping();) {
      const auto request = mover::decode_request(line);
      if (!request) continue;  // another version has written the note
      const auto outcome = mover::run_mover(request.value().repository, mover::Unlock{}, {},
                                            [this] { return runner_->stopping(); });
      if (const auto* failure = std::get_if<mover::Failure>(&outcome)) {
        options_.log("A stale lock may remain in a backup repository: " + failure->message);
      }
    }
  }

  const std::shared_ptr<block::JobRunner> runner_;
  const block::JobOptions& options_;
  Sink<BackupEvent>& sink_;
  std::atomic<bool> cleaned_up_{false};
  std::atomic<bool> cleanup_requested_{false};
};

BackupAdapter::BackupAdapter(std::shared_ptr<block::JobRunner> runner, Sink<BackupEvent>& sink)
    : runner_(std::move(runner)), shared_(std::make_shared<Shared>(runner_, sink)) {}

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
  const Status started = shared_->start([report, vm = request.vm](libvirt::Session& session) {
    const Status thawed = thaw_guest(session, vm);
    report(thawed ? forget_freeze(session.run_dir(), vm) : thawed);
  });
  if (!started) report(started);
}

void BackupAdapter::check(const CheckRepository& request) {
  const Status started = shared_->start([&shared = *shared_, runner = runner_, request](auto&) {
    const auto stopping = [&] { return runner->stopping(); };
    RepositoryChecked event = check_repository(request, stopping);
    if (!stopping()) shared.post(std::move(event));
  });
  if (started) return;
  shared_->post(RepositoryChecked{request.name, {BackupError::other, started.error().message}});
}

void BackupAdapter::clean_up(const CleanUpBackups&) {
  shared_->report_cleanup(true);
}

void BackupAdapter::remove_bitmaps(const RemoveBitmaps& request) {
  const auto log = [runner = runner_, vm = request.vm](const Status& outcome) {
    if (outcome) return;
    runner->options().log(
        outcome.error().in("Unused bitmaps remain in the VM " + vm.str()).message);
  };
  log(runner_->start([runner = runner_, request, log](libvirt::Session& session) {
    log(runner->run_job(
        session, [] { return false; },
        [&](block::JobContext& context) { log(remove_unused_bitmaps(context, request)); }));
  }));
}

}  // namespace clusterd::backup
