// The commands and conditions for OCF resources.
#include "tests/scenario/player.h"

namespace clusterd::scenario {

void Player::add_resources() {
  // ocf n1 fs FAULT, or `ocf n1 fs activate|deactivate` for an administrator's action.
  commands_["ocf"] = [this](const Words& w) {
    using enum sim::AgentFault;
    static const std::map<std::string, sim::AgentFault> kFaults = {{"works", none},
                                                                   {"missing", missing},
                                                                   {"start-fails", start_fails},
                                                                   {"start-hangs", start_hangs},
                                                                   {"stop-fails", stop_fails}};
    sim::SimResources& agents = node(word(w, 1)).resources();
    const auto fault = kFaults.find(word(w, 3));
    if (fault != kFaults.end()) return agents.set_fault(w[2], fault->second);
    agents.set_active(w[2], either(w[3], "activate", "deactivate"));
  };
}

// resource fs on n1,n2 | resource fs on none: compares the hosts on which it is really active.
std::string Player::check_resource(const Words& condition) const {
  std::string hosts;
  for (const auto& [id, host] : cluster().env().world.hosts()) {
    if (host.resources.contains(word(condition, 1)))
      hosts += (hosts.empty() ? "" : ",") + sim::name_of(id);
  }
  if (hosts.empty()) hosts = "none";
  return hosts == word(condition, 3) ? "" : "it is active on " + hosts;
}

}  // namespace clusterd::scenario
