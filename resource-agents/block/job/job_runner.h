// JobRunner: the threads and the directories of the jobs of backups and of replication. Each thread
// has its own connection to libvirt. The object lives until the last thread has ended. Thread-safe.
#pragma once

#include <atomic>
#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/base/result.h"
#include "resource-agents/block/job/job_context.h"

namespace clusterd::block {

class JobRunner : public std::enable_shared_from_this<JobRunner> {
 public:
  using Cancelled = std::function<bool()>;

  // `agent` and the target of `options.log` must exist until close() has returned.
  JobRunner(JobOptions options, libvirt::GuestAgent& agent);

  // Its `log` may be called at any time.
  [[nodiscard]] const JobOptions& options() const { return options_; }

  // Runs `body` on a new thread. Fails if there are no resources for one.
  [[nodiscard]] Status start(std::function<void(libvirt::Session&)> body);
  // Cancels all jobs, and waits a few seconds for their threads. A thread that takes longer is
  // abandoned. Further calls do nothing.
  void close();
  [[nodiscard]] bool stopping() const { return stopping_; }
  // Calls `action` under a lock, unless close() has returned. Use it to reach the daemon's objects.
  void unless_closed(const std::function<void()>& action);

  // Calls `body` with a new job directory. Then ends the job's capture and removes the directory,
  // for which it waits as long as necessary. The context's `progress` does nothing.
  // If the daemon dies during the job, the next one gets `note` from clean_up().
  // Fails without calling `body` if the directory cannot be created, or if the job is cancelled
  // before the cleanup of an earlier daemon's jobs has ended.
  [[nodiscard]] Status run_job(libvirt::Session& session, const Cancelled& cancelled,
                               const std::function<void(JobContext&)>& body,
                               const std::string& note = "");

  // Repeats `step` until it succeeds, and logs why it does not. Returns false if the runner is
  // closed first; the next daemon then continues.
  bool persist(const std::function<Status()>& step);
  // Removes what the jobs of an earlier daemon have left, and then calls set_cleaned_up(). Each
  // attempt begins with `first`. Returns the notes of those jobs, or nullopt as persist() fails.
  [[nodiscard]] std::optional<std::vector<std::string>> clean_up(
      libvirt::Session& session, const std::function<Status()>& first);
  // Records that no job of an earlier daemon remains.
  void set_cleaned_up();
  // Keeps a copy of `hold` until set_cleaned_up().
  void hold_until_cleanup(const std::shared_ptr<void>& hold);
  // Waits for set_cleaned_up(). Returns false if `cancelled` does, or if the daemon stops.
  [[nodiscard]] bool await_cleanup(const Cancelled& cancelled);

 private:
  // Waits until `condition` is true under the lock, and fails as await_cleanup() does.
  [[nodiscard]] bool await(const std::function<bool()>& condition, const Cancelled& cancelled);

  JobOptions options_;
  libvirt::GuestAgent& agent_;
  std::mutex mutex_;
  std::mutex agent_mutex_;  // taken after mutex_
  std::condition_variable changed_;
  std::atomic<bool> stopping_{false};
  std::atomic<bool> closed_{false};  // written under both mutexes
  int threads_ = 0;                  // guarded by mutex_, as are the following
  bool cleaned_up_ = false;
  std::vector<std::shared_ptr<void>> held_;
  // The directory of the job that may capture a VM for the consumer with a prefix.
  std::map<std::pair<VmId, std::string>, std::string> capturing_;
};

}  // namespace clusterd::block
