#include "resource-agents/probes/guest_exec.h"

#include <algorithm>

#include "clusterd/base/units.h"
#include "resource-agents/probes/hide_arguments.h"

namespace clusterd::probes {
namespace {

constexpr Duration kMinCallTimeout{1000};
constexpr Duration kAbandonedCallTimeout{5000};

ProbeResult exit_result(const ExecStatus& status, const std::vector<std::string>& command) {
  std::string detail = status.killed ? "killed by signal " + std::to_string(*status.killed)
                                     : "exit code " + std::to_string(status.code);
  if (!status.output.empty()) detail += ": " + hide_arguments(status.output, command);
  const bool good = !status.killed && status.code == 0;
  return {good ? ProbeResult::Kind::passed : ProbeResult::Kind::failed, std::move(detail)};
}

}  // namespace

void GuestExec::run(const Key& key, std::vector<std::string> command, Duration timeout, Done done) {
  const auto [at, fresh] = runs_.try_emplace(key);
  Run& run = at->second;
  reactor_.cancel(run.limit);
  run.command = std::move(command);
  run.done = std::move(done);
  run.timeout = timeout;
  run.deadline = Clock::now() + timeout;
  run.overdue = false;
  run.tries = 0;
  run.pause = pauses_.first;
  run.limit = reactor_.at(run.deadline, [this, key] { on_limit(key); });
  if (fresh) {
    run.number = next_++;
    start(key, run);
    return;
  }
  run.earlier = true;
  reactor_.cancel(run.next);
  if (!run.call_pending) poll(key, run);
}

void GuestExec::abandon(const Key& key) {
  const auto found = runs_.find(key);
  if (found == runs_.end()) return;
  Run& run = found->second;
  reactor_.cancel(run.limit);
  run.done = nullptr;
  run.overdue = false;
}

// Returns the timeout for one agent call, which is the caller's remaining time.
Duration GuestExec::call_timeout(const Run& run) const {
  if (!run.done) return kAbandonedCallTimeout;
  return std::max(kMinCallTimeout, std::chrono::ceil<Duration>(run.deadline - Clock::now()));
}

// Replies are parsed on the receiving thread, so that a long one does not block the reactor.
void GuestExec::start(const Key& key, Run& run) {
  run.earlier = false;
  run.pid.reset();
  run.call_pending = true;
  agent_.command(
      key.first, exec_command(run.command), call_timeout(run),
      [this, inbox = reactor_.inbox(), key,
       number = run.number](const AgentReply<std::string>& reply) {
        inbox->post([this, key, number, pid = read_pid(reply)] { started(key, number, pid); });
      });
}

void GuestExec::poll(const Key& key, Run& run) {
  run.call_pending = true;
  agent_.command(key.first, status_command(*run.pid), call_timeout(run),
                 [this, inbox = reactor_.inbox(), key,
                  number = run.number](const AgentReply<std::string>& reply) {
                   inbox->post([this, key, number, status = read_status(reply)] {
                     polled(key, number, status);
                   });
                 });
}

void GuestExec::poll_later(const Key& key, Run& run) {
  if (!run.done && ++run.tries > pauses_.max_abandoned_polls) return forget(key);
  const Duration longest = run.done ? pauses_.longest : pauses_.longest_abandoned;
  run.pause = std::min(run.pause, longest);
  run.next = reactor_.at(Clock::now() + run.pause, [this, key] {
    const auto found = runs_.find(key);
    if (found != runs_.end() && !found->second.call_pending) poll(key, found->second);
  });
  run.pause *= 2;
}

void GuestExec::started(const Key& key, std::uint64_t number,
                        const AgentReply<std::int64_t>& reply) {
  Run* const run = find(key, number);
  if (run == nullptr) return;
  run->call_pending = false;
  if (const auto* failure = std::get_if<AgentFailure>(&reply)) {
    // There is no PID to poll. A caller that arrived in the meantime receives this failure.
    ProbeResult result = result_of(*failure, "cannot run the command in the guest");
    if (failure->kind == AgentFailure::Kind::rejected) result.kind = ProbeResult::Kind::unknown;
    deliver(*run, result);
    return forget(key);
  }
  run->pid = std::get<std::int64_t>(reply);
  if (run->overdue) expire(*run);
  poll_later(key, *run);
}

void GuestExec::polled(const Key& key, std::uint64_t number, const AgentReply<ExecStatus>& reply) {
  Run* const run = find(key, number);
  if (run == nullptr) return;
  run->call_pending = false;
  if (const auto* failure = std::get_if<AgentFailure>(&reply)) {
    return poll_failed(key, *run, *failure);
  }
  const auto& status = std::get<ExecStatus>(reply);
  if (status.exited) return exited(key, *run, status);
  if (run->overdue) expire(*run);
  poll_later(key, *run);
}

void GuestExec::poll_failed(const Key& key, Run& run, const AgentFailure& failure) {
  if (failure.kind != AgentFailure::Kind::rejected) {
    deliver(run, result_of(failure, "cannot query the command's status"));
    return poll_later(key, run);
  }
  // The agent has restarted and no longer knows the command.
  if (run.earlier && run.done && !run.overdue) return start(key, run);
  deliver(run, result_of(failure, "the guest agent lost track of the command"));
  forget(key);
}

void GuestExec::exited(const Key& key, Run& run, const ExecStatus& status) {
  if (run.earlier && run.done && !run.overdue) return start(key, run);
  if (run.earlier) {
    expire(run);
  } else {
    deliver(run, exit_result(status, run.command));
  }
  forget(key);
}

// A pending reply is awaited, because it shows whether the guest or the node caused the delay.
void GuestExec::on_limit(const Key& key) {
  const auto found = runs_.find(key);
  if (found == runs_.end()) return;
  Run& run = found->second;
  run.limit = {};
  if (run.call_pending) {
    run.overdue = true;
  } else {
    expire(run);
  }
}

void GuestExec::expire(Run& run) {
  deliver(run, {ProbeResult::Kind::timed_out,
                run.earlier ? "the previous run has not finished"
                            : "timed out after " + format_duration(run.timeout)});
}

void GuestExec::deliver(Run& run, ProbeResult result) {
  reactor_.cancel(run.limit);
  run.overdue = false;
  const Done done = std::exchange(run.done, nullptr);
  if (done) done(std::move(result));
}

void GuestExec::forget(const Key& key) {
  const auto found = runs_.find(key);
  if (found == runs_.end()) return;
  reactor_.cancel(found->second.limit);
  reactor_.cancel(found->second.next);
  runs_.erase(found);
}

GuestExec::Run* GuestExec::find(const Key& key, std::uint64_t number) {
  const auto found = runs_.find(key);
  return found != runs_.end() && found->second.number == number ? &found->second : nullptr;
}

}  // namespace clusterd::probes
