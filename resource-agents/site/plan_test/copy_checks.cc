#include "resource-agents/site/plan_test/copy_checks.h"

#include <fmt/core.h>

#include <algorithm>
#include <future>
#include <memory>
#include <utility>

namespace clusterd::site {
namespace {

constexpr Duration kCopyCommandTimeout{60000};
constexpr Duration kCopyAddressTimeout{2000};

CopyOutcome run_copy_checks(const block::CopyUnderTest& copy, block::TestNetwork& network) {
  const auto checks = block::check_copy(copy, network);
  return checks ? outcome_of(checks.value())
                : CopyOutcome{SiteTestOutcome::aborted, checks.error().message};
}

// Returns no address if the agent does not reply.
std::vector<std::string> addresses_of_copy(const block::CopyUnderTest& copy) {
  using Addresses = std::vector<std::string>;
  auto promise = std::make_shared<std::promise<Addresses>>();
  auto future = promise->get_future();
  copy.with_agent([&](GuestAgent& agent) {
    agent.addresses(copy.uuid, kCopyAddressTimeout, [promise](const AgentReply<Addresses>& reply) {
      const auto* reported = std::get_if<Addresses>(&reply);
      promise->set_value(reported ? *reported : Addresses());
    });
  });
  const bool ready = future.wait_for(kCopyAddressTimeout) == std::future_status::ready;
  return ready ? future.get() : Addresses();
}

}  // namespace

CopyOutcome outcome_of(const std::vector<TestedCheck>& checks) {
  CopyOutcome result{SiteTestOutcome::passed, ""};
  for (const TestedCheck& check : checks) {
    const std::string& detail = check.detail;
    if (check.outcome == TestOutcome::failed) {
      return {SiteTestOutcome::failed, fmt::format("\"{}\" failed: {}", check.name, detail)};
    }
    if (check.outcome == TestOutcome::not_run) {
      result = {SiteTestOutcome::incomplete,
                fmt::format("\"{}\" was not run: {}", check.name, detail)};
    }
  }
  return result;
}

CopyOutcome check_plan_copy(block::CopyUnderTest copy, const std::vector<std::string>& after_start,
                            block::TestNetwork& network) {
  const auto deadline = probes::Clock::now() + copy.timeout;
  if (!after_start.empty()) {
    if (!copy.has_agent) {
      return {SiteTestOutcome::failed, "after_start needs a channel for a guest agent"};
    }
    // A probe is repeated until its first success, which is what the command needs.
    block::CopyUnderTest command = copy;
    command.health = {};
    command.health.probes.push_back({.name = "after_start",
                                     .kind = ProbeKind::exec,
                                     .command = after_start,
                                     .timeout = kCopyCommandTimeout});
    CopyOutcome ran = run_copy_checks(command, network);
    if (ran.outcome == SiteTestOutcome::incomplete) ran.outcome = SiteTestOutcome::failed;
    if (ran.outcome != SiteTestOutcome::passed) return ran;
  }
  copy.timeout = std::chrono::duration_cast<Duration>(deadline - probes::Clock::now());
  const CopyOutcome checked = run_copy_checks(copy, network);
  if (!copy.has_agent || !copy.has_network || !copy.keep_going()) return checked;
  const Status reserved = network.reserve(addresses_of_copy(copy));
  return reserved ? checked : CopyOutcome{SiteTestOutcome::aborted, reserved.error().message};
}

SiteTestResult summarize(std::vector<TestedVm> vms) {
  using enum SiteTestOutcome;
  SiteTestResult result{passed};
  for (const SiteTestOutcome outcome : {failed, aborted, incomplete}) {
    // A copy that was never started is more likely a victim than the cause.
    const auto rank = [&](const TestedVm& one) {
      return std::pair(one.outcome != outcome, !one.started_after);
    };
    const auto vm = std::min_element(
        vms.begin(), vms.end(), [&](const auto& a, const auto& b) { return rank(a) < rank(b); });
    if (vm == vms.end() || vm->outcome != outcome) continue;
    result = {outcome, vm->detail.empty() ? "" : vm->name + ": " + vm->detail};
    break;
  }
  result.vms = std::move(vms);
  return result;
}

}  // namespace clusterd::site
