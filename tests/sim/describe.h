// Describes events, effects and notices in one line each, for timelines and traces.
#pragma once

#include <string>

#include "clusterd/model/effect.h"
#include "clusterd/model/state.h"

namespace clusterd::sim {

// `state` supplies the names of nodes and VMs.
[[nodiscard]] std::string describe_event(const Event& event, const ClusterState& state);
[[nodiscard]] std::string describe_effect(const Effect& effect, const ClusterState& state);

// Returns "code: text".
[[nodiscard]] std::string describe_notice(const Notice& notice);
// Returns "done", "rejected", "usage", "unavailable" or "unknown".
[[nodiscard]] const char* reply_code_name(ReplyCode code);
// Returns the reply code, followed by the notices.
[[nodiscard]] std::string describe_reply(const ControlReply& reply);

}  // namespace clusterd::sim
