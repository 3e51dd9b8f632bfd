// Replies of the QEMU guest agent. Only valid JSON may be accepted, and the extracted output must
// be short and printable.
// runs: 40000
#include "resource-agents/probes/qga_protocol.h"

#include <nlohmann/json.hpp>

#include "clusterd/base/assert.h"
#include "clusterd/base/text.h"
#include "resource-agents/probes/probe_result.h"
#include "tests/fuzz/support/fuzz.h"

using namespace clusterd;
using namespace clusterd::probes;

void fuzz_one(std::string_view input) {
  const libvirt::AgentReply<std::string> reply{std::string(input)};
  const auto pid = read_pid(reply);
  const auto status = read_status(reply);
  const bool taken =
      std::holds_alternative<std::int64_t>(pid) || std::holds_alternative<ExecStatus>(status);
  if (taken) {
    const auto tree = nlohmann::json::parse(input, nullptr, false);
    CLUSTERD_ASSERT(tree.is_object());
    CLUSTERD_ASSERT(tree.contains("return"));
  }
  if (const auto* ended = std::get_if<ExecStatus>(&status)) {
    CLUSTERD_ASSERT(ended->output.size() <= 160);
    for (const char c : ended->output) CLUSTERD_ASSERT(c >= ' ' && c <= '~');
  }
  const std::string detail = sanitize_detail(input);
  CLUSTERD_ASSERT(detail.size() <= kMaxDetailBytes);
  CLUSTERD_ASSERT(is_utf8(detail));
  CLUSTERD_ASSERT(!has_control(detail));
  CLUSTERD_ASSERT(decode_base64(input).size() <= input.size());
}
