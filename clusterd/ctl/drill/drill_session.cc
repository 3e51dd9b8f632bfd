#include "clusterd/ctl/drill/drill_session.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <random>

#include "clusterd/base/serialize.h"
#include "clusterd/base/text.h"
#include "clusterd/codec/json_notice.h"
#include "clusterd/ctl/cluster/operator_commands.h"
#include "clusterd/ctl/core/format.h"
#include "clusterd/notices/core.h"
#include "clusterd/notices/ctl_drill.h"
#include "clusterd/notices/ctl_operator.h"
#include "clusterd/notices/drill.h"
#include "clusterd/notices/render.h"
#include "clusterd/notices/status.h"

namespace clusterd::ctl::drill {
namespace {

std::uint64_t random_owner() {
  std::random_device random;
  return std::uniform_int_distribution<std::uint64_t>(1)(random);
}

// The cluster rejects a large notice, and text with control characters.
void shorten(Failure& failure) {
  if (!failure) return;
  const bool is_plain = std::ranges::all_of(failure->parts, [](const NoticePart& part) {
    return is_utf8(part.text) && !has_control(part.text);
  });
  if (is_plain && encoded_size(failure) <= kDrillFailureLimit) return;
  failure = notice::external_message(sanitize_line(render(failure), kDrillFailureLimit / 2));
}

// Calls `action` after each `period`, until it returns false or the thread is stopped.
std::jthread repeat_in_thread(Duration period, std::function<bool()> action) {
  return std::jthread([period, action = std::move(action)](const std::stop_token& stop) {
    std::mutex mutex;
    std::condition_variable_any timer;
    std::unique_lock lock(mutex);
    while (!timer.wait_for(lock, stop, period, [&] { return stop.stop_requested(); })) {
      if (!action()) return;
    }
  });
}

bool is_lease_lost(const ControlReply& reply) {
  return std::ranges::count(reply.notices, notice::drill_not_running.name, &Notice::code) != 0;
}

}  // namespace

const char* step_state_name(StepState state) {
  switch (state) {
    case StepState::passed:
      return "passed";
    case StepState::skipped:
      return "skipped";
    case StepState::failed:
      break;
  }
  return "failed";
}

Failure failure_of(const ControlReply& reply) {
  if (reply.code == ReplyCode::done) return std::nullopt;
  return reply.notices.size() == 1 ? reply.notices.front() : notice::several_reasons(reply.notices);
}

DrillSession::DrillSession(const Options& options, VmId canary)
    : shown_(options), silent_(options), canary_(canary), owner_(random_owner()) {
  silent_.json = silent_.quiet = true;
  silent_.terminal = false;
}

ControlReply DrillSession::acquire(const DrillCommand::Action& first) {
  const ControlReply reply = send_request(silent_, DrillCommand{canary_, owner_, first});
  if (reply.code != ReplyCode::done) return reply;
  Options brief = silent_;
  brief.timeout = kDrillLease / 6;
  renewer_ = repeat_in_thread(kDrillLease / 4, [this, brief] {
    // After any other failure, the lease lasts for further attempts.
    const DrillCommand renewal{canary_, owner_, RenewDrill{}};
    if (is_lease_lost(send_request(brief, renewal))) is_taken_over_ = true;
    return !is_taken_over_;
  });
  return reply;
}

Failure DrillSession::send(DrillCommand::Action action) {
  if (auto* proof = std::get_if<RecordProof>(&action)) shorten(proof->failure);
  if (auto* end = std::get_if<EndDrill>(&action)) {
    renewer_ = {};  // a renewal would take an unclean drill over again
    if (end->result) shorten(end->result->failure);
  }
  const ControlReply reply = poll_until(silent_, "recorded", [&](const Options& attempt) {
    return send_request(attempt, DrillCommand{canary_, owner_, action});
  });
  if (is_lease_lost(reply)) is_taken_over_ = true;
  return failure_of(reply);
}

Failure DrillSession::request(const ControlRequest& request, Duration limit) const {
  Options patient = silent_;
  patient.timeout = std::max(patient.timeout, limit);
  return failure_of(send_request(patient, request));
}

Failure DrillSession::run_task(const std::function<bool(const Task&)>& is_own, Duration limit,
                               const std::function<Failure()>& action) const {
  limit = std::max(limit, silent_.timeout);
  const auto deadline = std::chrono::steady_clock::now() + limit;
  std::vector<Notice> delays;  // what a cancelled task was waiting for
  // The task may not be open yet, or may not allow a cancellation yet, so the attempts go on.
  std::jthread canceller = repeat_in_thread(Duration(250), [&] {
    const bool is_late = std::chrono::steady_clock::now() >= deadline;
    if (!is_late && !signals_.is_pending()) return true;
    const auto fetched = fetch_tasks(silent_, std::nullopt);
    const auto* list = std::get_if<TaskListReport>(&fetched);
    if (list == nullptr) return true;
    for (const TaskReport& one : list->tasks) {
      if (one.task.ended || !is_own(one.task) || request(CancelTask{one.task.id, false})) continue;
      if (one.detail) delays.push_back(*one.detail);
      if (is_late) delays.push_back(notice::ctl_wait_timed_out("done", limit));
      return false;
    }
    return true;
  });
  const Failure failure = action();
  canceller = {};
  return failure && !delays.empty() ? notice::several_reasons(delays) : failure;
}

Failure DrillSession::run_task(TaskKind kind, const std::string& subject,
                               const std::function<Failure()>& action) const {
  const auto is_own = [&](const Task& task) {
    return task.kind == kind && task.subject == subject;
  };
  return run_task(is_own, kLongStep, action);
}

Failure DrillSession::wait(const char* goal, Duration limit, const std::function<Poll()>& check) {
  Options patient = shown_;
  patient.timeout = std::max(patient.timeout, limit);
  return failure_of(poll_until(patient, goal, [&](const Options&) -> WaitResult {
    if (const Failure stop = stop_reason()) return ControlReply{ReplyCode::rejected, {*stop}};
    const Poll found = check();
    if (!found.obstacle) return ControlReply{};
    if (found.is_final) return ControlReply{ReplyCode::rejected, {*found.obstacle}};
    return std::vector{*found.obstacle};
  }));
}

Failure DrillSession::wait_for_status(const char* goal, Duration limit,
                                      const std::function<Poll(const StatusReport&)>& check) {
  return wait(goal, limit, [&]() -> Poll {
    const auto fetched = fetch_status(silent_);
    if (const auto* reply = std::get_if<ControlReply>(&fetched)) return {failure_of(*reply)};
    const auto& status = std::get<StatusReport>(fetched);
    if (!status.synced || !status.quorate) return {notice::ctl_wait_state_outdated()};
    return check(status);
  });
}

Failure DrillSession::await_mirrors(const std::function<bool(const MirrorReport&)>& is_awaited) {
  return wait_for_status("healthy", kLongStep, [&](const StatusReport& status) {
    for (const MirrorReport& mirror : status.mirrors) {
      if (mirror.state == MirrorCondition::healthy || !is_awaited(mirror)) continue;
      return Poll{notice::drill_awaits_mirror(mirror.name, text_of(mirror.state), mirror.reason)};
    }
    return Poll{};
  });
}

std::vector<NamedEvent> DrillSession::events(const GetHistory& query) const {
  const ControlReply reply = send_request(silent_, query);
  if (reply.code != ReplyCode::done) return {};
  return read_report<HistoryPage<>>(Json::parse(reply.payload)).events;
}

std::optional<StepOutcome> DrillSession::step(std::string name, std::string subject,
                                              const std::function<StepOutcome()>& run) {
  if (stop_reason()) return std::nullopt;
  const auto began = std::chrono::steady_clock::now();
  const StepOutcome outcome = run();
  if (outcome.state == StepState::failed && stop_reason()) return std::nullopt;
  const auto took = std::chrono::duration_cast<Duration>(std::chrono::steady_clock::now() - began);
  const Notice line = notice::drill_step(
      step_state_name(outcome.state), name, subject,
      outcome.state == StepState::skipped ? std::nullopt : std::optional(took), outcome.detail);
  results_.push_back({std::move(name), std::move(subject), outcome, took});
  print_progress(shown_, line);
  return outcome;
}

void DrillSession::record_proof(RecordProof proof) {
  const std::string node = proof.node;
  if (const Failure failure = send(std::move(proof))) {
    step("record", node, [&] { return failed(*failure); });
  }
}

Failure DrillSession::stop_reason() const {
  if (is_taken_over_) return notice::drill_not_running(canary_name(canary_));
  if (!is_cleaning_up_ && signals_.is_pending()) return notice::drill_interrupted();
  return std::nullopt;
}

Failure DrillSession::first_failure() const {
  for (const StepResult& result : results_) {
    if (result.outcome.state == StepState::failed) return result.outcome.detail;
  }
  return std::nullopt;
}

}  // namespace clusterd::ctl::drill
