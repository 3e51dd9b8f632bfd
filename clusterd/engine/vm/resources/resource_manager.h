// ResourceManager calls the agents of this node's resources, one action at a time for each
// resource, and reports their states (R35).
//
// It starts the resources that an open start or migration has claimed, stops those that no VM
// needs, and probes a resource whenever its knowledge is older than the latest claim.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/engine/kernel/step_context.h"
#include "clusterd/engine/vm/resources/holders.h"

namespace clusterd {

// This daemon's knowledge of one resource.
struct LocalResource {
  OcfResource declaration;
  ResourceState state = ResourceState::probing;  // the result of the last action; never `starting`
  OpId claim;                                    // HeldResource::claim when that action began
  std::string problem;
  std::optional<ResourceAction> running;
  // The agent has rejected every action since the resource was last known to be inactive.
  bool untouched = false;
  std::uint32_t stops_failed = 0;  // consecutive
  Instant next_stop;
  Instant next_monitor;

  CLUSTERD_FIELDS(s.declaration, s.state, s.claim, s.problem, s.running, s.untouched,
                  s.stops_failed, s.next_stop, s.next_monitor);
};

class ResourceManager {
 public:
  void on(StepContext& context, const ResourceAgentEnded& event);
  // Does not stop the resources of the VMs in `exiting`, whose QEMU still uses them.
  void reconcile(StepContext& context, const std::set<VmId>& exiting = {});

  // Returns whether the last round found a resource that is being stopped or is about to be.
  [[nodiscard]] bool is_releasing() const { return releasing_; }

  CLUSTERD_FIELDS(s.resources_, s.releasing_, s.idle_at_, s.idle_until_);

 private:
  class Round;

  std::map<std::string, LocalResource> resources_;
  bool releasing_ = false;
  // While the log is at this position, there is nothing to do before idle_until_.
  std::optional<Position> idle_at_;
  Instant idle_until_;
};

}  // namespace clusterd
