#include "fencing/agent/power_run.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "clusterd/base/assert.h"

namespace clusterd::agent {
namespace {

// In bytes. Below limits::kDetail, at which the runtime would truncate the text.
constexpr std::size_t kMaxDetail = 1000;

bool not_started(const CallResult& result) {
  return std::holds_alternative<NotStarted>(result.end);
}
bool timed_out(const CallResult& result) {
  return std::holds_alternative<TimedOut>(result.end);
}

// The agents print "Already OFF" instead if they have sent no command.
bool has_cut_power(const CallResult& off) {
  return succeeded("off", off) && off.output.find("Powered OFF") != std::string::npos;
}

}  // namespace

PowerRun::PowerRun(CallRunner& runner, DispatchPower request, Duration pause, Ended ended)
    : runner_(runner), request_(std::move(request)), pause_(pause), ended_(std::move(ended)) {}

void PowerRun::begin() {
  if (request_.levels.empty()) {
    problems_["no fence device"] = "no fence device is declared for " + request_.target_name;
    finish(Outcome::failed_without_effect);
    return;
  }
  begin_level();
}

void PowerRun::cancel() {
  round_.reset();
  check_.reset();
  problems_ = {{"", "cancelled"}};
  finish(Outcome::unknown);
}

void PowerRun::begin_level() {
  passes_ = 0;
  names_.clear();
  for (const NamedDevice& device : level()) {
    names_.push_back(device.name);
    statuses_.emplace(device.name, Power::unknown);
  }
  if (level().empty()) {
    // An empty level must fail: "all devices report off" would be vacuously true.
    const std::string name = fmt::format("level {}", level_ + 1);
    problems_[name] = name + " has no device";
    give_up_level();
  } else if (request_.hosts) {
    check_devices(*request_.hosts);
  } else if (request_.kind == PowerOpKind::power_status) {
    verify(Duration(0));
  } else {
    switch_power();
  }
}

RoundRequest PowerRun::round_request(const char* action, std::optional<std::uint32_t> retries,
                                     Duration delay) const {
  RoundRequest request;
  request.level = level();
  request.action = action;
  request.node = request_.target_name;
  request.urgency = request_.kind == PowerOpKind::power_status ? Urgency::routine : Urgency::urgent;
  request.retries = retries;
  request.delay = delay;
  request.pause = pause_;
  return request;
}

void PowerRun::check_devices(const HostUuids& hosts) {
  const auto done = [this](CheckedDevices checked) {
    checks_ = std::move(checked.checks);
    on_status(checked.statuses);
  };
  check_ = std::make_unique<DeviceCheck>(
      runner_, round_request("status", request_.retries, Duration(0)), hosts, done);
}

void PowerRun::round(const char* action, std::optional<std::uint32_t> retries, Duration delay,
                     void (PowerRun::*next)(const std::vector<CallResult>&)) {
  round_ = std::make_unique<Round>(
      runner_, round_request(action, retries, delay),
      [this, next](std::vector<CallResult> results) { (this->*next)(results); });
}

void PowerRun::switch_power() {
  const char* action = request_.kind == PowerOpKind::fence ? "off" : "on";
  round(action, request_.retries, Duration(0), &PowerRun::on_switched);
}

void PowerRun::on_switched(const std::vector<CallResult>& results) {
  const bool fence = request_.kind == PowerOpKind::fence;
  record_errors(fence ? "off" : "on", results);
  for (std::size_t i = 0; fence && i < results.size(); ++i) {
    if (has_cut_power(results[i])) switched_.insert(level()[i].name);
  }
  if (!std::all_of(results.begin(), results.end(), not_started)) may_have_acted_ = true;
  const bool timeout = std::any_of(results.begin(), results.end(), timed_out);
  const bool last = level_ + 1 == request_.levels.size();
  // A timeout usually comes from a BMC that lost power together with its host. Waiting for its
  // status as well would delay the next level, which can still confirm the fence.
  const bool skip_verification =
      std::any_of(results.begin(), results.end(), not_started) || (timeout && !last);
  if (skip_verification) {
    give_up_level();
  } else {
    verify(Duration(0));
  }
}

void PowerRun::verify(Duration delay) {
  ++passes_;
  // A status query may retry a single device. A verification repeats the whole pass instead,
  // because all its results must come from the same pass.
  const bool is_query = request_.kind == PowerOpKind::power_status;
  round("status", is_query ? std::optional(request_.retries) : std::nullopt, delay,
        &PowerRun::on_status);
}

void PowerRun::on_status(const std::vector<CallResult>& results) {
  const bool is_query = request_.kind == PowerOpKind::power_status;
  const Power wanted = request_.kind == PowerOpKind::fence ? Power::off : Power::on;
  bool good = true;
  bool again = !is_query;
  for (std::size_t i = 0; i < results.size(); ++i) {
    const NamedDevice& device = level()[i];
    const Power power = power_of(results[i]);
    statuses_[device.name] = power;
    if (device.is_check && power != Power::unknown) access_[device.name] = results[i].access;
    if (is_query ? power != Power::unknown : power == wanted) continue;
    good = false;
    // A preempted call reveals nothing about the device, so do not even report it as unknown.
    if (std::holds_alternative<Preempted>(results[i].end)) statuses_.erase(device.name);
    again = again && passes_ <= device.device.retries.value_or(request_.retries) &&
            worth_retrying(results[i], device.device.timeout);
    if (power != Power::unknown) {
      problems_.emplace(device.name,
                        fmt::format("{} still reports \"{}\"", device.name, power_label(power)));
    }
  }
  const auto is_on = [](const CallResult& result) { return power_of(result) == Power::on; };
  if (good && is_query && std::ranges::any_of(results, is_on)) {
    // An outlet stays on when its host is shut down, so another level may still report "off".
    if (!powered_) powered_.emplace(names_, statuses_);
    give_up_level();
    return;
  }
  if (good) {
    if (!is_query) problems_.clear();
    finish(Outcome::done);
    return;
  }
  record_errors("status", results);
  if (again) {
    verify(pause_);
  } else {
    give_up_level();
  }
}

void PowerRun::give_up_level() {
  if (level_ + 1 < request_.levels.size()) {
    ++level_;
    begin_level();
    return;
  }
  if (powered_) {
    names_ = powered_->first;
    statuses_ = powered_->second;
    finish(Outcome::done);
    return;
  }
  const bool without_effect = request_.kind != PowerOpKind::power_status && !may_have_acted_;
  finish(without_effect ? Outcome::failed_without_effect : Outcome::unknown);
}

void PowerRun::record_errors(const std::string& action, const std::vector<CallResult>& results) {
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (succeeded(action, results[i])) continue;
    const NamedDevice& device = level()[i];
    // Keep the first error: the failure of `off` explains more than the status that follows it.
    problems_.emplace(device.name, describe(device.name, action, results[i]));
  }
}

void PowerRun::finish(Outcome outcome) {
  CLUSTERD_ASSERT(ended_);
  PowerOperationEnded event;
  event.op = request_.op;
  event.target = request_.target;
  event.outcome = outcome;
  event.statuses = statuses_;
  event.level = names_;
  event.checks = checks_;
  event.access = access_;
  event.switched = switched_;
  for (const auto& [device, problem] : problems_) {
    if (!event.detail.empty()) event.detail += "; ";
    event.detail += problem;
  }
  if (event.detail.size() > kMaxDetail) event.detail.resize(kMaxDetail);
  const Ended ended = std::exchange(ended_, nullptr);
  ended(std::move(event));
}

}  // namespace clusterd::agent
