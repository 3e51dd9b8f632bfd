#include "resource-agents/backup/backup_adapter.h"

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <map>
#include <mutex>
#include <system_error>

#include "clusterd/adapters/process/start_thread.h"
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

constexpr Duration kShutdownWait{4000};  // well below the unit's WatchdogSec
constexpr Duration kProgressInterval{500};
constexpr Duration kLongestRetryPause{1000};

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
  Shared(BackupOptions options, GuestAgent& agent, Sink<BackupEvent>& sink)
      : options_(std::move(options)), agent_(agent), sink_(sink) {
    // An abandoned thread must not reach the daemon's log.
    options_.log = [this, target = options_.log](const std::string& line) {
      const std::lock_guard lock(mutex_);
      if (!closed_) target(sanitize_line(line));
    };
  }

  void post(BackupEvent event) {
    const std::lock_guard lock(mutex_);
    if (!closed_) sink_.post(std::move(event));
  }

  // Runs `body` on a new thread. Fails if there are no resources for one.
  Status start(std::function<void(libvirt::Session&)> body) {
    const std::lock_guard lock(mutex_);
    try {
      start_thread_without_signals([self = shared_from_this(), body = std::move(body)] {
        libvirt::CallCounter calls;
        libvirt::Session session(self->options_.uri, calls, self->options_.state_dir,
                                 self->options_.run_dir);
        body(session);
        const std::lock_guard ending(self->mutex_);
        --self->threads_;
        self->changed_.notify_all();
      }).detach();
    } catch (const std::system_error& error) {
      return Error{error.what()}.in("cannot start a thread");
    }
    ++threads_;
    return ok_status();
  }

  void close() {
    std::unique_lock lock(mutex_);
    stopping_ = true;
    changed_.notify_all();
    changed_.wait_for(lock, kShutdownWait, [&] { return threads_ == 0; });
    const std::lock_guard agent_lock(agent_mutex_);
    closed_ = true;
  }

  void run_job(libvirt::Session& session, const RunBackupJob& request, const JobSignals& signals) {
    std::vector<mover::Repository> repositories{mover::repository_of(request.repository)};
    if (request.copy_to) repositories.push_back(mover::repository_of(*request.copy_to));
    auto created = create_job_directory(options_.scratch_dir, repositories);
    if (!created) {
      if (request.quiesce != Quiesce::never && request.kind == BackupJobKind::backup) {
        post(GuestThawed{request.vm.id, true, ""});
      }
      return post(BackupJobEnded{
          request.job, unstarted_job(BackupError::scratch_full, created.error().message)});
    }
    JobDirectory directory = std::move(created).value();
    JobContext context = make_context(session, request.job, directory, signals);
    BackupResult result = perform_job(context, request);
    if (result.error && context.cancelled()) result.error = BackupError::cancelled;
    directory.lock.reset();
    if (!persist([&] { return remove_job_directory(session, directory.path); })) return;
    // A stopping daemon posts no result. Its successor reports the job as interrupted.
    if (stopping_ && result.error) return;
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
      Status outcome = session.ensure(libvirt::Clock::now() + kLongestRetryPause);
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
    if (!persist(remove_all)) return;
    {
      const std::lock_guard lock(mutex_);
      cleaned_up_ = true;
    }
    report_cleanup();
    remove_stale_locks(repositories);
  }

  // Posts BackupsCleanedUp once the engine has asked for it and the cleanup is complete.
  void report_cleanup(bool requested = false) {
    const std::lock_guard lock(mutex_);
    cleanup_requested_ = cleanup_requested_ || requested;
    if (closed_ || !cleaned_up_ || !std::exchange(cleanup_requested_, false)) return;
    sink_.post(BackupsCleanedUp{});
  }

  std::map<OpId, std::weak_ptr<JobSignals>> jobs;  // main loop only

 private:
  JobContext make_context(libvirt::Session& session, OpId job, const JobDirectory& directory,
                          const JobSignals& signals) {
    JobContext context{options_, session, directory.path, directory.lock.get()};
    context.cancelled = [this, &signals] { return stopping_ || signals.cancelled; };
    context.may_seal = [&signals] { return signals.may_seal.load(); };
    context.progress = [this, job, next = libvirt::Clock::now()](std::uint64_t done,
                                                                 std::uint64_t total) mutable {
      if (libvirt::Clock::now() < next) return;
      next = libvirt::Clock::now() + kProgressInterval;
      post(BackupJobProgressed{job, {done, total}});
    };
    context.post = [this](BackupEvent event) { post(std::move(event)); };
    context.with_agent = [this](const std::function<void(GuestAgent&)>& use) {
      const std::lock_guard lock(agent_mutex_);
      if (!closed_) use(agent_);
    };
    context.log = options_.log;
    return context;
  }

  // Repeats `step` until it succeeds, and logs why it does not. Returns false if the daemon stops
  // first; its successor then continues.
  bool persist(const std::function<Status()>& step) {
    std::string logged;
    for (Duration pause{20};; pause = std::min(pause * 2, kLongestRetryPause)) {
      const Status done = step();
      if (done) return true;
      if (pause == kLongestRetryPause && logged != done.error().message) {
        logged = done.error().message;
        options_.log("The cleanup after a backup job is delayed: " + logged);
      }
      std::unique_lock lock(mutex_);
      if (changed_.wait_for(lock, pause, [&] { return closed_.load(); })) return false;
    }
  }

  // Only this host can prove at once that the lock of a killed restic is stale.
  void remove_stale_locks(const std::vector<mover::Repository>& repositories) {
    for (const mover::Repository& repository : repositories) {
      if (stopping_) return;
      const auto outcome = mover::run_mover(repository, mover::Unlock{}, {options_.mover},
                                            [this] { return stopping_.load(); });
      if (const auto* failure = std::get_if<mover::Failure>(&outcome)) {
        options_.log("A stale lock may remain in a backup repository: " + failure->message);
      }
    }
  }

  BackupOptions options_;
  GuestAgent& agent_;
  Sink<BackupEvent>& sink_;
  std::mutex mutex_;
  std::mutex agent_mutex_;  // taken after mutex_
  std::condition_variable changed_;
  std::atomic<bool> stopping_{false};
  std::atomic<bool> closed_{false};  // written under both mutexes
  int threads_ = 0;                  // guarded by mutex_, as are the next two
  bool cleaned_up_ = false;
  bool cleanup_requested_ = false;
};

BackupAdapter::BackupAdapter(BackupOptions options, GuestAgent& agent, Sink<BackupEvent>& sink)
    : shared_(std::make_shared<Shared>(std::move(options), agent, sink)) {}

Status BackupAdapter::start() {
  return shared_->start(
      [&shared = *shared_](libvirt::Session& session) { shared.clean_up(session); });
}

BackupAdapter::~BackupAdapter() {
  shared_->close();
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
