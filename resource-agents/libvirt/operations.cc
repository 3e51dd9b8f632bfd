#include "resource-agents/libvirt/operations.h"

#include <libvirt/libvirt.h>

#include <algorithm>

#include "resource-agents/libvirt/agent_calls.h"
#include "resource-agents/libvirt/classify_error.h"
#include "resource-agents/libvirt/domain_xml.h"
#include "resource-agents/libvirt/observe.h"

namespace clusterd::libvirt {
namespace {

constexpr Duration kAgentPatience{5000};
constexpr Duration kOrderPatience{1000};

// A failed create has had no effect only if the grant is gone and then nothing is found.
VmOperationEnded judge_failed_start(Session& session, const Tools& tools,
                                    const DispatchStart& order, StartError error,
                                    const std::string& why) {
  VmOperationEnded ended{order.op, order.vm, Outcome::unknown, DomainState::absent, why, {}, error};
  const Status revoked = tools.grants.revoke(order.vm, order.op);
  if (!revoked) {
    ended.detail += "; " + revoked.error().message;
    return ended;
  }
  const auto look = look_at(session, tools.agents, order.vm);
  if (!look) {
    ended.detail += "; " + look.error().message;
    return ended;
  }
  ended.state = look.value().observation.state;
  switch (ended.state) {
    case DomainState::absent:
      ended.outcome = Outcome::failed_without_effect;
      break;
    case DomainState::running:
    case DomainState::paused:
    case DomainState::paused_io_error:
    case DomainState::crashed:
      ended.outcome = Outcome::done;
      break;
    // On its way up or down by somebody else's hand: not ours to call.
    case DomainState::paused_incoming:
    case DomainState::shutting_down:
    case DomainState::unknown:
      break;
  }
  return ended;
}

VmOperationEnded stop_ended(const DispatchStop& order, const Result<DomainLook>& look,
                            const std::string& detail) {
  VmOperationEnded ended{order.op, order.vm, Outcome::unknown, DomainState::absent, detail};
  if (!look) {
    ended.detail += (detail.empty() ? "" : "; ") + look.error().message;
    return ended;
  }
  ended.state = look.value().observation.state;
  if (ended.state == DomainState::absent) ended.outcome = Outcome::done;
  return ended;
}

// The agent answers this order only to refuse it. virDomainShutdown would wait a minute for the
// guest's end, on one of the 20 threads that libvirtd has for all of its callers.
//
// A guest can delay each of up to three exchanges of a ping until just before the timeout, so the
// timeout is a sixth of `shutdown_timeout`: the ping then ends within the first half.
bool takes_order(Session& session, VmId vm, Duration shutdown_timeout) {
  const Duration sixth = std::chrono::floor<std::chrono::seconds>(shutdown_timeout / 6);
  const auto alive = ping_agent(session, vm, std::clamp(sixth, kOrderPatience, kAgentPatience));
  if (std::holds_alternative<AgentFailure>(alive)) return false;
  const auto told = ask_agent(session, vm, R"({"execute":"guest-shutdown"})", kOrderPatience);
  const auto* failed = std::get_if<AgentFailure>(&told);
  return failed == nullptr || (failed->kind != AgentFailure::Kind::refused &&
                               failed->kind != AgentFailure::Kind::frozen);
}

// Asks the guest to shut down: its agent, or by the ACPI button, which alone is pressed if
// `button`.
void ask_to_shut_down(Session& session, const DispatchStop& order, bool button) {
  const Domain domain = find_domain(session, order.vm);
  if (!domain) return;  // the look that follows tells
  // The time for destroying, which needs no monitor, would pass.
  if (monitor_hangs(session, domain.get())) return;
  if (!button && takes_order(session, order.vm, order.shutdown_timeout)) return;
  session.count("virDomainShutdownFlags");
  virDomainShutdownFlags(domain.get(), VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN);
}

// Nobody waits for an answer any more, or this daemon ends: its guests live on.
bool is_over(const Tools& tools) {
  return tools.ticket.claimed() || tools.stops.closed();
}

// True once a look has found the VM absent before `until`. Woken by events only.
bool wait_until_absent(Session& session, const Tools& tools, VmId vm, StopBoard::Mark& since,
                       Clock::time_point until) {
  while (tools.stops.wait(vm, since, until)) {
    since = tools.stops.mark();
    if (!session.ensure(until)) return false;
    const auto look = look_at(session, tools.agents, vm);
    if (look && look.value().observation.state == DomainState::absent) return true;
  }
  return false;
}

// The guest's own time: half of it for the polite way, then the button as well, for a guest
// whose agent took the order and did nothing.
bool shut_down(Session& session, const Tools& tools, const DispatchStop& order) {
  const auto begun = Clock::now();  // not when it was ordered: it may have waited for a thread
  auto since = tools.stops.mark();
  ask_to_shut_down(session, order, false);
  const auto half = begun + order.shutdown_timeout / 2;
  if (wait_until_absent(session, tools, order.vm, since, half)) return true;
  if (is_over(tools)) return false;
  ask_to_shut_down(session, order, true);
  return wait_until_absent(session, tools, order.vm, since, begun + order.shutdown_timeout);
}

}  // namespace

VmOperationEnded perform_start(Session& session, const Tools& tools, const DispatchStart& order,
                               Clock::time_point deadline) {
  // The record describes an earlier run. If it stayed, a failed start would cause a hold.
  const Status cleared = HookRecords(session.state_dir()).remove_departure(order.vm);
  const Status connected = session.ensure(deadline);
  if (!connected) {
    return {.op = order.op,
            .vm = order.vm,
            .outcome = Outcome::unknown,
            .detail = connected.error().message,
            .start_error = StartError::libvirt_unavailable};
  }
  const auto xml =
      prepare_domain_xml(order.xml, {order.op, order.vm, order.name, order.generation});
  if (!xml) {
    return judge_failed_start(session, tools, order, StartError::invalid_definition,
                              xml.error().message);
  }
  // The grant is refused when the operation's time is over: its expiry has revoked it.
  const Status granted = cleared ? tools.grants.issue(order.vm, order.op) : cleared;
  if (!granted) {
    return judge_failed_start(session, tools, order, StartError::unrecognized,
                              granted.error().message);
  }
  const Domain domain(session.call("virDomainCreateXML", [&] {
    return virDomainCreateXML(session.connection(), xml.value().c_str(), VIR_DOMAIN_NONE);
  }));
  if (!domain) {
    const std::string why = last_error("create the domain").message;
    const StartError error = classify_start_error(last_error_code(), virGetLastErrorDomain(), why);
    return judge_failed_start(session, tools, order, error, why);
  }
  // A grant that stays would let anybody start the VM again after it has stopped.
  const Status revoked = tools.grants.revoke(order.vm, order.op);
  VmOperationEnded ended{order.op, order.vm, Outcome::done, DomainState::running, ""};
  if (!revoked) ended.detail = revoked.error().message;
  return ended;
}

VmOperationEnded perform_stop(Session& session, const Tools& tools, const DispatchStop& order,
                              Clock::time_point deadline) {
  const Status connected = session.ensure(deadline);
  if (!connected) {
    return {order.op, order.vm, Outcome::unknown, DomainState::absent, connected.error().message};
  }
  const auto first = look_at(session, tools.agents, order.vm);
  if (first && first.value().observation.state == DomainState::absent) {
    return stop_ended(order, first, "");
  }
  // A paused or crashed guest hears nothing: waiting for it only makes the outage longer.
  const bool deaf = first && first.value().observation.state != DomainState::running;
  if (!deaf && order.shutdown_timeout.count() > 0 && shut_down(session, tools, order)) {
    return {order.op, order.vm, Outcome::done, DomainState::absent, "shut down"};
  }
  if (is_over(tools)) {
    return {order.op, order.vm, Outcome::unknown, DomainState::absent, "no time was left"};
  }
  std::string detail = "destroyed";
  const Status still = session.ensure(deadline);
  if (!still) {
    return {order.op, order.vm, Outcome::unknown, DomainState::absent, still.error().message};
  }
  if (const Domain domain = find_domain(session, order.vm)) {
    const int destroyed = session.call("virDomainDestroyFlags", [&] {
      return virDomainDestroyFlags(domain.get(), VIR_DOMAIN_DESTROY_DEFAULT);
    });
    if (destroyed < 0) {
      detail = last_error("destroy the domain").message;
    }
  }
  return stop_ended(order, look_at(session, tools.agents, order.vm), detail);
}

}  // namespace clusterd::libvirt
