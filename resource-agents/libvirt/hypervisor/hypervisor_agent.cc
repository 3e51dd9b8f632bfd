// The part of LibvirtHypervisor that implements GuestAgent and detects newly connected agents.
#include <utility>

#include "resource-agents/libvirt/guest/agent_calls.h"
#include "resource-agents/libvirt/hypervisor/hypervisor_core.h"

namespace clusterd::libvirt {
namespace {

constexpr int kPingTries = 4;
constexpr std::chrono::milliseconds kFirstPingPause{1000};

// Added to an agent timeout, so that libvirt's own timeout, in whole seconds, expires first.
constexpr Duration kAgentTimeoutMargin{1500};
constexpr Duration kOutputTimeout{500};

}  // namespace

// An agent that connected before this daemon started causes no event, so it must be pinged.
void LibvirtHypervisor::Core::ping_if_new(const DomainDetails& queried) {
  if (queried.agent_connected && !queried.observation.agent) submit_ping(queried.observation.vm);
}

void LibvirtHypervisor::Core::submit_ping(VmId vm) {
  if (agents.begin_ping(vm)) ping(vm, 1);
}

void LibvirtHypervisor::Core::ping(VmId vm, int attempt) {
  const Duration timeout = options.agent_timeout;
  const auto call = [=](Session& session) { return ping_agent(session, vm, timeout); };
  call_agent<int>(vm, timeout, call, [self = shared_from_this(), vm, attempt](const auto& reply) {
    if (const int* domain_id = std::get_if<int>(&reply)) {
      self->agents.record_reply(vm, *domain_id);
      self->outbox.post(DomainChanged{vm, StopCause::none});
    } else if (attempt < kPingTries) {
      return self->pool.call_at(Clock::now() + kFirstPingPause * (1 << (attempt - 1)),
                                [self, vm, attempt] { self->ping(vm, attempt + 1); });
    }
    self->agents.end_ping(vm);
  });
}

template <class T>
void LibvirtHypervisor::Core::submit_agent_work(WorkKind kind, std::optional<VmId> lane,
                                                Duration timeout,
                                                std::function<AgentReply<T>(Session&)> call,
                                                ReplyHandler<T> on_reply) {
  const auto deadline = Clock::now() + timeout + kAgentTimeoutMargin;
  pool.submit(
      {kind, lane, deadline,
       [call = std::move(call), on_reply, deadline, timeout](Session& session, Ticket& ticket) {
         // Do not blame an agent that would get less than its timeout after the wait for a thread.
         if (deadline - Clock::now() < timeout) {
           if (!ticket.claim()) return;
           on_reply(AgentFailure{AgentFailure::Kind::not_sent,
                                 "too many guest agents on this node are unresponsive"});
           return;
         }
         const Status connected = session.ensure(deadline);
         AgentReply<T> reply = AgentFailure{};
         if (connected) {
           reply = call(session);
         } else {
           std::get<AgentFailure>(reply).detail = connected.error().message;
         }
         if (ticket.claim()) on_reply(std::move(reply));
       },
       [on_reply] {
         on_reply(AgentFailure{AgentFailure::Kind::not_sent, kLibvirtTimeout});
       }});
}

void LibvirtHypervisor::ping(VmId vm, Duration timeout, ReplyHandler<AgentAlive> on_reply) {
  core_->call_agent<AgentAlive>(
      vm, timeout,
      [vm, timeout](Session& session) -> AgentReply<AgentAlive> {
        auto reply = ping_agent(session, vm, timeout);
        if (auto* failed = std::get_if<AgentFailure>(&reply)) return std::move(*failed);
        return AgentAlive{};
      },
      std::move(on_reply));
}

void LibvirtHypervisor::command(VmId vm, std::string json, Duration timeout,
                                ReplyHandler<std::string> on_reply) {
  core_->call_agent<std::string>(
      vm, timeout,
      [vm, timeout, json = std::move(json)](Session& session) {
        return run_agent_command(session, vm, json, timeout);
      },
      std::move(on_reply));
}

void LibvirtHypervisor::addresses(VmId vm, Duration timeout,
                                  ReplyHandler<std::vector<std::string>> on_reply) {
  core_->call_agent<std::vector<std::string>>(
      vm, timeout, [vm, timeout](Session& session) { return read_addresses(session, vm, timeout); },
      std::move(on_reply));
}

// This does not use the agent threads, which may all be blocked by hung agents. The timeout is
// short because a health check waits for the result, and a hung QEMU never provides one.
void LibvirtHypervisor::output(VmId vm, ReplyHandler<GuestIoCounters> on_reply) {
  core_->submit_agent_work<GuestIoCounters>(
      WorkKind::query, std::nullopt, kOutputTimeout,
      [vm](Session& session) { return read_output(session, vm); }, std::move(on_reply));
}

}  // namespace clusterd::libvirt
