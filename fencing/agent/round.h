// A Round runs one action on all devices of a fencing level in parallel and retries transient
// failures. It produces one result per device, in the order of the level.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "fencing/agent/call_runner.h"
#include "fencing/agent/device_call.h"

namespace clusterd::agent {

struct RoundRequest {
  std::vector<NamedDevice> level;
  std::string action;
  std::string node;
  Urgency urgency = Urgency::routine;
  // The default for devices without their own `retries`. nullopt disables retries on all devices.
  std::optional<std::uint32_t> retries;
  Duration delay{0};  // before the first attempt
  Duration pause{0};  // before each retry
};

// Returns whether `status` reported a power state, or another action exited with code 0.
[[nodiscard]] bool succeeded(const std::string& action, const CallResult& result);
// Returns whether a retry may succeed. A device that used half of its timeout or more is probably
// unreachable, and a retry would only delay the next level.
[[nodiscard]] bool worth_retrying(const CallResult& result, Duration timeout);

class Round {
 public:
  using Done = std::function<void(std::vector<CallResult>)>;

  // `runner` must outlive this object. `done` may destroy this object.
  Round(CallRunner& runner, RoundRequest request, Done done);
  // Kills the running agents.
  ~Round() = default;
  Round(const Round&) = delete;
  Round& operator=(const Round&) = delete;

 private:
  struct Slot {
    std::unique_ptr<DeviceCall> call;  // null after the last attempt has ended
    std::uint32_t attempts = 0;
  };

  void attempt(std::size_t index, Duration delay);
  void on_result(std::size_t index, const CallResult& result);

  CallRunner& runner_;
  const RoundRequest request_;
  Done done_;
  std::vector<Slot> slots_;
  std::vector<CallResult> results_;
};

}  // namespace clusterd::agent
