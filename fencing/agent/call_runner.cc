#include "fencing/agent/call_runner.h"

#include <fmt/core.h>

#include <algorithm>
#include <cctype>
#include <climits>
#include <set>
#include <utility>

#include "clusterd/base/overloaded.h"
#include "clusterd/base/text.h"
#include "clusterd/base/units.h"
#include "clusterd/model/cluster/fence_timing.h"
#include "clusterd/model/config/fence_endpoint.h"
#include "fencing/agent/pinned_host.h"

namespace clusterd::agent {
namespace {

constexpr std::size_t kMaxExcerpt = 300;  // bytes of agent output in a message

bool contains_off(std::string_view text) {
  const std::string output = lower_ascii(text);
  const auto part_of_word = [](char c) { return std::isalpha(static_cast<unsigned char>(c)) != 0; };
  for (auto at = output.find("off"); at != output.npos; at = output.find("off", at + 1)) {
    const bool begins = at == 0 || !part_of_word(output[at - 1]);
    const bool ends = at + 3 == output.size() || !part_of_word(output[at + 3]);
    if (begins && ends) return true;
  }
  return false;
}

Duration since(std::chrono::steady_clock::time_point then,
               std::chrono::steady_clock::time_point now) {
  return std::chrono::duration_cast<Duration>(now - then);
}

Duration limit_of(const CallRequest& request) {
  // A name server that has died with the lost host must not delay its fence.
  constexpr Duration kBriefLookup{1000};
  const NamedDevice& named = request.device;
  if (request.action == kLookupAction && !named.is_check) return kBriefLookup;
  const bool switches = request.action == "off" || request.action == "on";
  return switches ? switch_limit(named.device, named.access.query) : named.device.timeout;
}

Result<AgentProcess> spawn_agent(const AgentCall& call, const NamedDevice& named,
                                 const std::string& search_path) {
  const std::string name = host_name_of(named.device);
  if (name.empty() || named.access.addresses.empty()) return AgentProcess::spawn(call, search_path);
  std::optional<Result<AgentProcess>> process;
  const Status pinned = with_pinned_host(name, named.access.addresses, [&] {
    process.emplace(AgentProcess::spawn(call, search_path));
  });
  if (!pinned) return pinned.error();
  return *std::move(process);
}

}  // namespace

Power power_of(const CallResult& status) {
  const auto* exited = std::get_if<Exited>(&status.end);
  if (exited == nullptr) return Power::unknown;
  if (exited->code == 0) return Power::on;
  return exited->code == 2 && contains_off(status.output) ? Power::off : Power::unknown;
}

const char* power_label(Power power) {
  switch (power) {
    case Power::on:
      return "on";
    case Power::off:
      return "off";
    case Power::unknown:
      break;
  }
  return "unknown";
}

std::string describe(const std::string& device, const std::string& action,
                     const CallResult& result) {
  std::string excerpt = last_lines(result.output, kMaxExcerpt);
  if (!excerpt.empty()) excerpt.insert(0, ": ");
  const std::string how = std::visit(
      overloaded{
          [&](const Exited& e) {
            return fmt::format("ended with exit code {}{}", e.code, excerpt);
          },
          [&](const Crashed& e) {
            return fmt::format("was killed by signal {}{}", e.signal, excerpt);
          },
          [&](const TimedOut& e) {
            return fmt::format("took longer than {} and was killed{}", format_duration(e.limit),
                               excerpt);
          },
          [&](const Preempted&) { return std::string("was preempted by a fence or power-on"); },
          [&](const NotStarted& e) { return "was not started: " + e.problem; },
      },
      result.end);
  return fmt::format("{}: {} {}", device, action, how);
}

CallRunner::CallId CallRunner::start(CallRequest request, Done done) {
  const CallId id = next_id_++;
  std::string endpoint = fence_endpoint(request.device.name, request.device.device);
  if (request.action == kLookupAction) endpoint = fmt::format("lookup {}", id);
  const Waiting waiting{Clock::now() + request.delay};
  calls_.emplace(id, Call{std::move(request), std::move(done), std::move(endpoint), waiting});
  return id;
}

void CallRunner::cancel(CallId id) {
  const auto found = calls_.find(id);
  if (found == calls_.end()) return;
  if (auto* running = std::get_if<Running>(&found->second.state)) {
    retire(std::move(running->process));
  }
  calls_.erase(found);
  std::erase_if(ended_, [&](const Ended& ended) { return ended.id == id; });
}

// After SIGKILL the agent executes no more code, even if it cannot be reaped immediately.
void CallRunner::retire(AgentProcess process) {
  process.kill_all();
  if (process.exit_fd() >= 0) dying_.push_back(std::move(process));
}

void CallRunner::wait_and_run(int wake_fd) {
  admit(Clock::now());
  std::vector<pollfd> fds{{wake_fd, POLLIN, 0}};
  for (const auto& [id, call] : calls_) {
    const auto* running = std::get_if<Running>(&call.state);
    if (running == nullptr) continue;
    fds.push_back({running->process.exit_fd(), POLLIN, 0});
    if (running->process.output_fd() >= 0) fds.push_back({running->process.output_fd(), POLLIN, 0});
  }
  for (const AgentProcess& process : dying_) fds.push_back({process.exit_fd(), POLLIN, 0});
  ::poll(fds.data(), fds.size(), poll_timeout(Clock::now()));
  collect(fds, Clock::now());
  report();
}

// Returns the milliseconds until the next deadline or delayed start, or -1 if there is none.
int CallRunner::poll_timeout(Clock::time_point now) const {
  if (!ended_.empty()) return 0;
  std::optional<Clock::time_point> next;
  for (const auto& [id, call] : calls_) {
    const auto due = std::visit(overloaded{[](const Waiting& w) { return w.not_before; },
                                           [](const Running& r) { return r.deadline; }},
                                call.state);
    // A waiting call whose delay is over starts when another call ends, so it needs no timer.
    if (std::holds_alternative<Waiting>(call.state) && due <= now) continue;
    if (!next || due < *next) next = due;
  }
  if (!next) return -1;
  const auto rest = std::chrono::ceil<std::chrono::milliseconds>(*next - now).count();
  return static_cast<int>(std::clamp<std::int64_t>(rest, 0, INT_MAX));
}

void CallRunner::admit(Clock::time_point now) {
  for (const Urgency urgency : {Urgency::urgent, Urgency::routine, Urgency::test}) {
    for (auto& [id, call] : calls_) {
      const auto* waiting = std::get_if<Waiting>(&call.state);
      if (waiting == nullptr || waiting->not_before > now) continue;
      if (call.request.urgency != urgency) continue;
      const bool finished = std::any_of(ended_.begin(), ended_.end(),
                                        [&, own = id](const Ended& e) { return e.id == own; });
      if (!finished && make_room(call, now)) spawn(id, call, now);
    }
  }
}

// Returns whether the call may start now. An urgent call may kill a less urgent one to make room.
bool CallRunner::make_room(const Call& call, Clock::time_point now) {
  const NamedDevice& device = call.request.device;
  const bool urgent = call.request.urgency == Urgency::urgent;
  std::size_t routine = 0;
  std::vector<CallId>
      conflicting;  // calls to the same endpoint, or only the one to the same device
  bool overlaps = false;
  for (const auto& [id, other] : calls_) {
    if (!std::holds_alternative<Running>(other.state)) continue;
    const Urgency rank = other.request.urgency;
    if (rank != Urgency::urgent && rank >= call.request.urgency) ++routine;
    if (other.endpoint != call.endpoint || overlaps) continue;
    overlaps = other.request.device.name == device.name;
    if (overlaps) conflicting.clear();
    conflicting.push_back(id);
  }
  if (conflicting.empty() || (!overlaps && conflicting.size() < device.device.parallel_calls)) {
    return urgent || routine < kMaxRoutineCalls;
  }
  const auto victim = std::find_if(conflicting.begin(), conflicting.end(), [this](CallId id) {
    return calls_.at(id).request.urgency != Urgency::urgent;
  });
  if (!urgent || victim == conflicting.end()) return false;
  kill(*victim, calls_.at(*victim), Preempted{}, now);
  return true;
}

void CallRunner::spawn(CallId id, Call& call, Clock::time_point now) {
  const CallRequest& request = call.request;
  const bool is_lookup = request.action == kLookupAction;
  auto prepared =
      is_lookup ? AgentCall{}
                : prepare_call(request.device.device, request.action, request.node, search_path_);
  if (!prepared) {
    ended_.push_back({id, {NotStarted{prepared.error().message}, "", Duration(0)}});
    return;
  }
  AgentCall ready = std::move(prepared).value();
  auto process = is_lookup ? spawn_lookup(host_name_of(request.device.device))
                           : spawn_agent(ready, request.device, search_path_);
  if (!process) {
    ended_.push_back({id, {NotStarted{process.error().message}, "", Duration(0)}});
    return;
  }
  call.state.emplace<Running>(
      Running{std::move(process).value(), std::move(ready.secrets), now, now + limit_of(request)});
}

// An exit is processed before the deadline is checked, so that a delayed worker thread does not
// mistake a result for a timeout.
void CallRunner::collect(const std::vector<pollfd>& fds, Clock::time_point now) {
  std::set<int> ready;
  for (const pollfd& fd : fds) {
    if (fd.revents != 0) ready.insert(fd.fd);
  }
  for (auto& [id, call] : calls_) {
    auto* running = std::get_if<Running>(&call.state);
    if (running == nullptr) continue;
    AgentProcess& process = running->process;
    if (process.output_fd() >= 0 && ready.contains(process.output_fd())) process.read_output();
    if (ready.contains(process.exit_fd())) {
      const AgentProcess::Ended how = process.reap();
      CallEnd end = Exited{how.code};
      if (how.by_signal) end = Crashed{how.code};
      ended_.push_back(
          {id,
           {std::move(end), process.output().shown(running->secrets), since(running->since, now)}});
      call.state = Waiting{Clock::time_point::max()};  // releases the endpoint
    } else if (running->deadline <= now) {
      kill(id, call, TimedOut{limit_of(call.request)}, now);
    }
  }
  std::erase_if(dying_, [&](AgentProcess& process) {
    if (!ready.contains(process.exit_fd())) return false;
    static_cast<void>(process.reap());
    return true;
  });
}

void CallRunner::kill(CallId id, Call& call, CallEnd end, Clock::time_point now) {
  auto& running = std::get<Running>(call.state);
  running.process.read_output();
  ended_.push_back({id,
                    {std::move(end), running.process.output().shown(running.secrets),
                     since(running.since, now)}});
  retire(std::move(running.process));
  call.state = Waiting{Clock::time_point::max()};
}

// The callbacks may start and cancel calls.
void CallRunner::report() {
  while (!ended_.empty()) {
    Ended ended = std::move(ended_.front());
    ended_.erase(ended_.begin());
    const auto found = calls_.find(ended.id);
    if (found == calls_.end()) continue;
    const Done done = std::move(found->second.done);
    calls_.erase(found);
    done(ended.result);
  }
}

}  // namespace clusterd::agent
