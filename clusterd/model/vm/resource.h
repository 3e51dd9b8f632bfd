// The resources that OCF agents activate (protocol rule R35): state, log entry, event and request.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>

#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// The state of a resource on one node. In every state except `inactive`, it may be active.
enum class ResourceState : std::uint8_t {
  inactive,
  probing,  // the node has not determined the state yet
  starting,
  active,
  failed,  // its start or its monitor has failed
  stop_failed,
};
constexpr auto yaml_values(ResourceState) {
  return schema::values_up_to<ResourceState::stop_failed>("inactive", "probing", "starting",
                                                          "active", "failed", "stop_failed");
}

// The longest explanation of a failure, in bytes.
inline constexpr std::size_t kResourceProblemLimit = 256;

// The record that the current boot of a node is a holder of a resource.
struct HeldResource {
  ResourceState state = ResourceState::probing;  // never `inactive`
  // The latest entry that asked for a start or a probe. Reports about an earlier one are rejected.
  OpId claim;
  bool used = false;                // by a VM on this node; otherwise it was only found there
  std::set<std::string> requires_;  // the resources that may stop only after this one
  DisplayText problem;

  CLUSTERD_FIELDS(s.state, s.claim, s.used, s.requires_, s.problem);
  friend bool operator==(const HeldResource&, const HeldResource&) = default;
};

// Log entry with the state of one resource on the sender's node.
struct ReportResource {
  std::string resource;
  OpId claim;  // HeldResource::claim when the agent was called; zero if the node was no holder
  ResourceState state = ResourceState::inactive;
  std::string problem;

  CLUSTERD_FIELDS(s.resource, s.claim, s.state, s.problem);
};

// A probe is a monitor of a resource that is not expected to be active.
enum class ResourceAction : std::uint8_t { start, stop, probe, monitor };
constexpr auto yaml_values(ResourceAction) {
  return schema::values_up_to<ResourceAction::monitor>("start", "stop", "probe", "monitor");
}

enum class AgentResult : std::uint8_t {
  success,
  not_running,
  unusable,  // the agent is not installed, or rejects its parameters
  failed,    // any other error, or a timeout; the action may have had an effect
};
constexpr AgentResult enum_last(AgentResult) {
  return AgentResult::failed;
}

// Calls the agent of a resource. The reply is ResourceAgentEnded.
struct RunResourceAgent {
  std::string resource;
  OcfResource declaration;
  ResourceAction action = ResourceAction::probe;

  [[nodiscard]] Duration timeout() const {
    if (action == ResourceAction::start) return declaration.start_timeout;
    return action == ResourceAction::stop ? declaration.stop_timeout : declaration.monitor_timeout;
  }

  CLUSTERD_FIELDS(s.resource, s.declaration, s.action);
};

struct ResourceAgentEnded {
  std::string resource;
  AgentResult result = AgentResult::failed;
  std::string detail;  // why the action did not succeed, without secrets

  CLUSTERD_FIELDS(s.resource, s.result, s.detail);
};

}  // namespace clusterd
