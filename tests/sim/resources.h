// Simulates the OCF resource agents of one host. SimHost::resources is their ground truth.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>

#include "clusterd/ports/resource_agents.h"
#include "tests/sim/hypervisor.h"
#include "tests/sim/world.h"

namespace clusterd::sim {

struct SimOptions;

// A lasting fault of one agent on one host.
enum class AgentFault : std::uint8_t {
  none,
  missing,      // the agent is not installed
  start_fails,  // after it has activated the resource
  start_hangs,  // and takes effect a minute after its timeout
  stop_fails,
};

class SimResources final : public ResourceAgents {
 public:
  using Post = std::function<void(Event)>;
  SimResources(SimEnv& env, SimHost& host, DispatchObserver& observer)
      : env_(env), host_(host), observer_(observer) {}

  // Returns the port for a daemon that is starting. Actions of earlier daemons continue.
  [[nodiscard]] ResourceAgents* connect(Post post);
  void power_cut() {
    locked_.clear();
    hung_.clear();
  }
  // Returns whether an agent hangs. Further actions on its resource wait for it (R35).
  [[nodiscard]] bool has_hung_agent() const { return !hung_.empty(); }

  void run(const RunResourceAgent& request) override;

  void set_fault(const std::string& resource, AgentFault fault) { faults_[resource] = fault; }
  // Activates or deactivates a resource as an administrator would.
  void set_active(const std::string& resource, bool active);

 private:
  void begin(const RunResourceAgent& request, std::uint64_t number, const Post& post);
  void take_effect(const RunResourceAgent& request);

  SimEnv& env_;
  SimHost& host_;
  DispatchObserver& observer_;
  Post post_;
  std::map<std::string, AgentFault> faults_;
  std::map<std::string, std::uint64_t> requests_;  // counts them; only the latest may begin
  std::set<std::string> locked_;                   // an action can still take effect
  std::set<std::string> hung_;                     // a part of locked_
};

// Gives some VMs an exclusive resource on top of one that all hosts may use, and lets some share
// it.
void draw_resources(SimOptions& sim, std::uint64_t seed);

}  // namespace clusterd::sim
