#include "fencing/agent/device_call.h"

#include <fmt/core.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "clusterd/base/text.h"
#include "clusterd/base/time.h"
#include "clusterd/model/cluster/fencing.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/fence_target.h"
#include "clusterd/model/outcome.h"
#include "fencing/agent/call_runner.h"
#include "fencing/agent/pinned_host.h"

namespace clusterd::agent {
namespace {

// ipmitool chooses between these two, after a request that some BMCs ignore for 14 s.
constexpr std::uint32_t kBestCipher = 17;
constexpr std::uint32_t kRequiredCipher = 3;

bool chooses_cipher(const FenceDevice& device) {
  return bmc_protocol(device.agent) == BmcProtocol::ipmi && !device.options.contains("cipher") &&
         !device.secrets.contains("cipher");
}

// Returns whether the call reveals nothing about the device.
bool is_inconclusive(const CallResult& result) {
  return std::holds_alternative<Preempted>(result.end) ||
         std::holds_alternative<NotStarted>(result.end);
}

}  // namespace

DeviceCall::DeviceCall(CallRunner& runner, CallRequest request, CallRunner::Done done)
    : runner_(&runner),
      request_(std::move(request)),
      done_(std::move(done)),
      name_(host_name_of(request_.device.device)) {
  const NamedDevice& device = request_.device;
  if (!name_.empty() && (device.is_check || !device.access.addresses.empty())) {
    start(kLookupAction, &DeviceCall::on_lookup);
  } else {
    run_agent();
  }
}

DeviceCall::~DeviceCall() {
  runner_->cancel(call_);
}

void DeviceCall::start(const std::string& action, Step next) {
  CallRequest request = request_;
  request.action = action;
  request_.delay = Duration(0);
  const std::uint32_t cipher = request.device.access.cipher;
  if (cipher != 0 && chooses_cipher(request.device.device)) {
    request.device.device.options["cipher"] = std::to_string(cipher);
  }
  call_ = runner_->start(std::move(request),
                         [this, next](const CallResult& result) { (this->*next)(result); });
}

void DeviceCall::on_lookup(const CallResult& lookup) {
  const auto* exited = std::get_if<Exited>(&lookup.end);
  if (exited != nullptr && exited->code == 0) found_ = parse_host_addresses(lookup.output);
  std::vector<std::string>& addresses = request_.device.access.addresses;
  if (request_.device.is_check) {
    // The checked addresses must not stay in use unnoticed after their name is gone.
    if (found_.empty() && !addresses.empty()) {
      refuse(fmt::format("the name {} does not resolve. A fence would still use {}", name_,
                         joined(addresses, ", ")));
      return;
    }
    addresses = found_;
  } else if (!found_.empty()) {
    std::vector<std::string> kept = addresses;
    std::erase_if(kept,
                  [&](const auto& address) { return std::ranges::count(found_, address) == 0; });
    if (kept.empty()) {
      start("status", &DeviceCall::on_checked_address);
      return;
    }
    addresses = std::move(kept);
  }
  run_agent();
}

// The name has other addresses than in the last check. If a device still responds at the checked
// ones, either of the two may belong to another host.
void DeviceCall::on_checked_address(const CallResult& status) {
  std::vector<std::string>& addresses = request_.device.access.addresses;
  if (is_inconclusive(status)) {
    finish(status);
  } else if (power_of(status) != Power::unknown) {
    refuse(
        fmt::format("{} now resolves to {}, but a device still responds at the checked address "
                    "{}. Either may belong to another host",
                    name_, joined(found_, ", "), joined(addresses, ", ")));
  } else {
    addresses = found_;
    run_agent();
  }
}

void DeviceCall::run_agent() {
  NamedDevice& device = request_.device;
  if (device.is_check && request_.action == "status" && chooses_cipher(device.device)) {
    device.access.cipher = kBestCipher;
    start(request_.action, &DeviceCall::on_best_cipher);
  } else {
    start(request_.action, &DeviceCall::finish);
  }
}

void DeviceCall::on_best_cipher(const CallResult& status) {
  if (power_of(status) != Power::unknown || is_inconclusive(status)) {
    finish(status);
    return;
  }
  request_.device.access.cipher = kRequiredCipher;
  start(request_.action, &DeviceCall::finish);
}

void DeviceCall::refuse(std::string problem) {
  CallResult result;
  result.end = NotStarted{std::move(problem)};
  finish(result);
}

void DeviceCall::finish(const CallResult& result) {
  CallResult complete = result;
  complete.access = request_.device.access;
  complete.access.query = std::max(result.ran, Duration(1));
  const CallRunner::Done done = std::move(done_);
  done(complete);  // may destroy this object
}

}  // namespace clusterd::agent
