// One drill as its client sees it: the lease in the cluster, the waits, and the results of steps.
#pragma once

#include <atomic>
#include <functional>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "clusterd/codec/json_report.h"
#include "clusterd/ctl/core/session.h"
#include "clusterd/os/deferred_signals.h"

namespace clusterd::ctl::drill {

enum class StepState : std::uint8_t { passed, failed, skipped };

// Returns the name in the output and in the report.
[[nodiscard]] const char* step_state_name(StepState state);

struct StepOutcome {
  StepState state = StepState::failed;
  Notice detail;
};
[[nodiscard]] inline StepOutcome passed(Notice detail) {
  return {StepState::passed, std::move(detail)};
}
[[nodiscard]] inline StepOutcome failed(Notice cause) {
  return {StepState::failed, std::move(cause)};
}
[[nodiscard]] inline StepOutcome skipped(Notice reason) {
  return {StepState::skipped, std::move(reason)};
}

struct StepResult {
  std::string step;     // such as "migrate"
  std::string subject;  // a node, a device or a repository; may be empty
  StepOutcome outcome;
  Duration took{0};
};

// Why an action has failed, or nullopt if it has succeeded.
using Failure = std::optional<Notice>;

// Returns the notices of a reply as one, unless the request was carried out.
[[nodiscard]] Failure failure_of(const ControlReply& reply);

// The result of one check at something that is awaited.
struct Poll {
  Failure obstacle{};     // nullopt ends the wait with success
  bool is_final = false;  // the obstacle ends the wait too
};

// For drains, the boots of hosts, and the locks of a dead host.
inline constexpr Duration kLongStep = std::chrono::minutes(30);

class DrillSession {
 public:
  // Defers the signals that would end the process, so that the drill can clean up.
  DrillSession(const Options& options, VmId canary);

  // Sends BeginDrill or RenewDrill. After a success, a thread keeps renewing the lease.
  [[nodiscard]] ControlReply acquire(const DrillCommand::Action& first);
  // Sends a command of this drill, and repeats it while the daemon is unavailable. A failure in
  // the command is shortened to kDrillFailureLimit.
  [[nodiscard]] Failure send(DrillCommand::Action action);
  // Sends any other request, and waits for at most `limit`, or else for the usual timeout.
  [[nodiscard]] Failure request(const ControlRequest& request, Duration limit = {}) const;
  // Returns the result of `action`, which opens a task and blocks until that has ended. Cancels the
  // open tasks for which `is_own` holds, which it calls in another thread, when a signal arrives or
  // after `limit` or the usual timeout, whichever is longer.
  [[nodiscard]] Failure run_task(const std::function<bool(const Task&)>& is_own, Duration limit,
                                 const std::function<Failure()>& action) const;
  // The same for the task of this kind and subject, with kLongStep as its limit.
  [[nodiscard]] Failure run_task(TaskKind kind, const std::string& subject,
                                 const std::function<Failure()>& action) const;

  // Calls `check` until it ends the wait, and returns the failure if any. The wait also fails after
  // `limit` or the usual timeout, whichever is longer, and when the drill is stopped.
  [[nodiscard]] Failure wait(const char* goal, Duration limit, const std::function<Poll()>& check);
  // The same for a condition on the current status.
  [[nodiscard]] Failure wait_for_status(const char* goal, Duration limit,
                                        const std::function<Poll(const StatusReport&)>& check);
  // Waits until all mirrors for which `is_awaited` holds are healthy, for at most kLongStep.
  [[nodiscard]] Failure await_mirrors(const std::function<bool(const MirrorReport&)>& is_awaited);
  // Returns the matching events of the history, or none if the daemon does not reply.
  [[nodiscard]] std::vector<NamedEvent> events(const GetHistory& query) const;

  // Runs a step, and records and prints its result. Returns nullopt, without a result, if the drill
  // is stopped before the step or makes it fail.
  std::optional<StepOutcome> step(std::string name, std::string subject,
                                  const std::function<StepOutcome()>& run);
  // Records a proof in the cluster. If that fails, so does the drill.
  void record_proof(RecordProof proof);

  // Returns why no further step may begin: a signal has arrived, or the drill was taken over.
  [[nodiscard]] Failure stop_reason() const;
  [[nodiscard]] bool is_taken_over() const { return is_taken_over_; }
  // From now on, signals stop nothing.
  void begin_clean_up() { is_cleaning_up_ = true; }

  // Returns options for the commands that the drill reuses, with which these print nothing.
  [[nodiscard]] const Options& options() const { return silent_; }
  [[nodiscard]] const VmId& canary() const { return canary_; }
  [[nodiscard]] const std::vector<StepResult>& results() const { return results_; }
  [[nodiscard]] Failure first_failure() const;

 private:
  const Options& shown_;
  Options silent_;
  const VmId canary_;
  const std::uint64_t owner_;
  const DeferredSignals signals_;
  std::vector<StepResult> results_;
  bool is_cleaning_up_ = false;
  std::atomic<bool> is_taken_over_ = false;
  std::jthread renewer_;
};

}  // namespace clusterd::ctl::drill
