// ResourceAgents: calls OCF resource agents on this node. No call blocks; results arrive as events.
#pragma once

#include <variant>

#include "clusterd/model/vm/resource.h"

namespace clusterd {

using ResourceAgentEvent = std::variant<ResourceAgentEnded>;

class ResourceAgents {
 public:
  virtual ~ResourceAgents() = default;

  // Posts exactly one ResourceAgentEnded, which the caller awaits before its next request for that
  // resource. The agent is called only when no earlier action on the resource can still take
  // effect, even one that has timed out or that an earlier daemon has requested (R35).
  virtual void run(const RunResourceAgent& request) = 0;
};

}  // namespace clusterd
