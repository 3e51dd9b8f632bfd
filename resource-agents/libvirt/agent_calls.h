// The calls behind GuestAgent, as they run on a worker: each blocks, for at most its timeout and
// libvirt's own moment.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "resource-agents/libvirt/guest_agent.h"
#include "resource-agents/libvirt/session.h"

namespace clusterd::libvirt {

// Whose fault a failed call is, from libvirt's error code and its message.
[[nodiscard]] AgentFailure::Kind agent_failure_kind(int code, const std::string& message);

// Takes the name of a guest's interface and one of its addresses. Returns true if even a guest
// without a working network has that address: a loopback address on the loopback interface, or an
// IPv6 link-local address.
[[nodiscard]] bool is_automatic_address(std::string_view interface, std::string_view text);

// libvirt counts in whole seconds, at least one.
[[nodiscard]] int whole_seconds(Duration length);

// Without it a call to a silent agent blocks for ever, and with it the domain's agent job. It is
// also what bounds the handshake in front of every command.
[[nodiscard]] bool bound_the_wait(Session& session, virDomainPtr domain, Duration timeout);

// Asks for the guest's clock. Answers the domain's id, which numbers this start.
[[nodiscard]] AgentAnswer<int> ping_agent(Session& session, VmId vm, Duration timeout);
[[nodiscard]] AgentAnswer<std::string> ask_agent(Session& session, VmId vm,
                                                 const std::string& json, Duration timeout);
[[nodiscard]] AgentAnswer<std::vector<std::string>> read_addresses(Session& session, VmId vm,
                                                                   Duration timeout);
[[nodiscard]] AgentAnswer<GuestOutput> read_output(Session& session, VmId vm);

}  // namespace clusterd::libvirt
