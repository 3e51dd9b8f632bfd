#include "resource-agents/probes/script_runner.h"

#include <algorithm>
#include <utility>

#include "resource-agents/probes/hide_arguments.h"

namespace clusterd::probes {
namespace {

constexpr std::size_t kMaxOutputBytes = 2048;
constexpr std::size_t kMaxScriptDetailBytes = 160;
constexpr Duration kScriptExitTimeout{1000};

// The exit codes with which the `monitor` action of an OCF resource agent reports a running
// service: success, promoted, degraded and degraded promoted (OCF resource agent API 1.1).
bool is_running(int code) {
  return code == 0 || code == 8 || code == 190 || code == 191;
}

}  // namespace

ScriptRunner::~ScriptRunner() {
  const Time until = Clock::now() + kScriptExitTimeout;
  for (auto& [id, script] : scripts_) {
    if (!script.process) continue;
    reactor_.forget(script.process->exit_fd());
    reactor_.forget(script.process->output_fd());
    script.process->kill_all();
  }
  for (auto& [id, script] : scripts_) {
    const auto left = std::chrono::ceil<Duration>(until - Clock::now());
    if (script.process) script.process->end(std::max(left, Duration(0)));
  }
}

ScriptRunner::Id ScriptRunner::run(std::vector<std::string> command,
                                   std::vector<std::string> environment, Done done) {
  const Id id = next_++;
  const bool full = scripts_.size() >= limit_;
  Script& script = scripts_.emplace(id, Script{std::nullopt, std::move(done), ""}).first->second;
  script.command = command;
  ProbeResult problem;
  if (full) {
    problem.detail = "too many scripts are already running on this node";
  } else {
    auto spawned = ChildProcess::spawn({std::move(command), std::move(environment), ""});
    if (auto* process = std::get_if<ChildProcess>(&spawned)) {
      if (process->exit_fd() >= 0) {
        script.process.emplace(std::move(*process));
        watch(id);
        return id;
      }
      problem.detail = "cannot monitor the script's process";
    } else {
      const auto& failed = std::get<NotSpawned>(spawned);
      problem.detail = "the script was not started: " + failed.problem;
      if (!failed.out_of_resources) problem.kind = ProbeResult::Kind::unknown;
      if (failed.untrusted) problem = {ProbeResult::Kind::unknown, failed.problem};
    }
  }
  reactor_.at(Clock::now(), [this, id, problem] { finish(id, problem); });
  return id;
}

void ScriptRunner::watch(Id id) {
  const ChildProcess& process = *scripts_.at(id).process;
  const bool exit =
      reactor_.watch(process.exit_fd(), EPOLLIN, [this, id](std::uint32_t) { ended(id); });
  const bool output =
      reactor_.watch(process.output_fd(), EPOLLIN, [this, id](std::uint32_t) { read(id); });
  if (exit && output) return;
  reactor_.at(Clock::now(), [this, id] {
    finish(id, {ProbeResult::Kind::inconclusive, "cannot monitor the script's process"});
  });
}

void ScriptRunner::read(Id id) {
  Script& script = scripts_.at(id);
  const int fd = script.process->output_fd();
  if (fd < 0) return;
  script.process->read_output([&](std::string_view bytes) {
    script.output.append(bytes);
    if (script.output.size() > kMaxOutputBytes)
      script.output.erase(0, script.output.size() - kMaxOutputBytes);
  });
  // read_output() closes the pipe at its end. Forget it now, before its number is reused.
  if (script.process->output_fd() < 0) reactor_.forget(fd);
}

void ScriptRunner::ended(Id id) {
  read(id);
  Script& script = scripts_.at(id);
  const ChildProcess::Ended how = script.process->reap();
  const std::string tail =
      last_lines(hide_arguments(script.output, script.command), kMaxScriptDetailBytes);
  std::string detail =
      (how.by_signal ? "killed by signal " : "exit code ") + std::to_string(how.code);
  if (!tail.empty()) detail += ": " + tail;
  // A shell exits with these codes if this node lacks a program that the script calls.
  if (!how.by_signal && (how.code == 126 || how.code == 127)) {
    return finish(id, {ProbeResult::Kind::unknown, std::move(detail)});
  }
  const bool good = !how.by_signal && is_running(how.code);
  finish(id, {good ? ProbeResult::Kind::passed : ProbeResult::Kind::failed, std::move(detail)});
}

void ScriptRunner::kill(Id id) {
  const auto found = scripts_.find(id);
  if (found == scripts_.end()) return;
  found->second.done = nullptr;
  if (found->second.process) {
    found->second.process->kill_all();  // ended() reaps it
  } else {
    scripts_.erase(found);
  }
}

bool ScriptRunner::alive(Id id) const {
  return scripts_.contains(id);
}

void ScriptRunner::finish(Id id, ProbeResult result) {
  const auto found = scripts_.find(id);
  if (found == scripts_.end()) return;
  if (found->second.process) {
    reactor_.forget(found->second.process->exit_fd());
    reactor_.forget(found->second.process->output_fd());
  }
  const Done done = std::move(found->second.done);
  scripts_.erase(found);
  if (done) done(std::move(result));
}

}  // namespace clusterd::probes
