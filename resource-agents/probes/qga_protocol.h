// Builds and parses the JSON messages of the QEMU guest agent. Replies are untrusted: they are
// parsed in one pass, and only the fields below are kept.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "resource-agents/libvirt/guest/guest_agent.h"

namespace clusterd::probes {

using libvirt::AgentFailure;
using libvirt::AgentReply;

// Returns a guest-exec request that captures the output. Precondition: `command` is not empty.
[[nodiscard]] std::string exec_command(const std::vector<std::string>& command);
// Returns a guest-exec-status request.
[[nodiscard]] std::string status_command(std::int64_t pid);

struct ExecStatus {
  bool exited = false;
  int code = 0;               // exit code
  std::optional<int> killed;  // the signal, or the Windows exception code
  std::string output;         // the end of stderr, or else of stdout, as one short line
};

// Parse the replies to guest-exec and guest-exec-status. A failure is passed through, and an
// invalid reply becomes `unresponsive`.
[[nodiscard]] AgentReply<std::int64_t> read_pid(const AgentReply<std::string>& reply);
[[nodiscard]] AgentReply<ExecStatus> read_status(const AgentReply<std::string>& reply);

// Returns an empty text unless `text` is valid base64.
[[nodiscard]] std::string decode_base64(std::string_view text);

}  // namespace clusterd::probes
