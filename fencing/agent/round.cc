#include "fencing/agent/round.h"

#include <algorithm>
#include <utility>

#include "clusterd/base/assert.h"

namespace clusterd::agent {

bool succeeded(const std::string& action, const CallResult& result) {
  if (action == "status") return power_of(result) != Power::unknown;
  const auto* exited = std::get_if<Exited>(&result.end);
  return exited != nullptr && exited->code == 0;
}

bool worth_retrying(const CallResult& result, Duration timeout) {
  const bool ended_itself =
      std::holds_alternative<Exited>(result.end) || std::holds_alternative<Crashed>(result.end);
  return ended_itself && result.ran < timeout / 2;
}

Round::Round(CallRunner& runner, RoundRequest request, Done done)
    : runner_(runner),
      request_(std::move(request)),
      done_(std::move(done)),
      slots_(request_.level.size()),
      results_(request_.level.size()) {
  CLUSTERD_ASSERT(!request_.level.empty());
  for (std::size_t i = 0; i < slots_.size(); ++i) attempt(i, request_.delay);
}

void Round::attempt(std::size_t index, Duration delay) {
  ++slots_[index].attempts;
  slots_[index].call = std::make_unique<DeviceCall>(
      runner_,
      CallRequest{request_.level[index], request_.action, request_.node, request_.urgency, delay},
      [this, index](const CallResult& result) { on_result(index, result); });
}

void Round::on_result(std::size_t index, const CallResult& result) {
  Slot& slot = slots_[index];
  slot.call.reset();
  const FenceDevice& device = request_.level[index].device;
  const std::uint32_t retries = request_.retries ? device.retries.value_or(*request_.retries) : 0;
  if (!succeeded(request_.action, result) && slot.attempts <= retries &&
      worth_retrying(result, device.timeout)) {
    attempt(index, request_.pause);
    return;
  }
  results_[index] = result;
  const bool open =
      std::any_of(slots_.begin(), slots_.end(), [](const Slot& s) { return s.call != nullptr; });
  if (open) return;
  const Done done = std::move(done_);
  done(std::move(results_));  // may destroy this object
}

}  // namespace clusterd::agent
