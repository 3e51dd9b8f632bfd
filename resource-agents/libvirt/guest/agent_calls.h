// The blocking libvirt calls behind GuestAgent. They run on a worker thread, and each can take
// slightly longer than its timeout.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "resource-agents/libvirt/connection/session.h"
#include "resource-agents/libvirt/guest/guest_agent.h"

namespace clusterd::libvirt {

// Classifies a failed agent call by libvirt's error code (a virErrorNumber) and message.
[[nodiscard]] AgentFailure::Kind agent_failure_kind(int code, const std::string& message);

// Takes the name of a guest's interface and one of its addresses. Returns true if even a guest
// without a working network has that address: a loopback address on the loopback interface, or an
// IPv6 link-local address.
[[nodiscard]] bool is_automatic_address(std::string_view interface, std::string_view text);

// Returns whether a domain's XML has the channel for a guest agent.
[[nodiscard]] bool has_agent_channel(const std::string& xml);

// Rounds up to whole seconds, the unit of libvirt's agent timeouts. Returns at least 1.
[[nodiscard]] int whole_seconds(Duration length);

// Sets the timeout of the domain's agent calls, including the handshake before each command.
// Without it, a call to an unresponsive agent blocks forever and holds the domain's agent job.
// Returns false if libvirt fails.
[[nodiscard]] bool set_agent_timeout(Session& session, virDomainPtr domain, Duration timeout);

// Sets a long timeout when it is destroyed.
// The timeout belongs to the domain, so a short one would also apply to other clients of libvirt,
// such as a backup tool that freezes the guest. If the call fails, the next check repeats it.
struct RelaxAgentTimeout {
  Session& session;
  virDomainPtr domain;
  ~RelaxAgentTimeout();
};

// Checks that the agent responds. Returns libvirt's domain ID, which identifies this run.
[[nodiscard]] AgentReply<int> ping_agent(Session& session, VmId vm, Duration timeout);
[[nodiscard]] AgentReply<std::string> run_agent_command(Session& session, VmId vm,
                                                        const std::string& json, Duration timeout);
// Like run_agent_command(), for a freeze or a thaw, which can take minutes. Meanwhile, the other
// calls of this process to that agent fail at once as `frozen`. They would otherwise each occupy a
// thread and one of libvirtd's workers for 30 s, and not show that the guest is frozen.
[[nodiscard]] AgentReply<std::string> run_freeze_command(Session& session, VmId vm,
                                                         const std::string& json, Duration timeout);
[[nodiscard]] AgentReply<std::vector<std::string>> read_addresses(Session& session, VmId vm,
                                                                  Duration timeout);
[[nodiscard]] AgentReply<GuestIoCounters> read_output(Session& session, VmId vm);

}  // namespace clusterd::libvirt
