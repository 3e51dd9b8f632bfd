// The commands for the load of guests and hosts. They need `cluster measured=yes`.
#include "tests/scenario/player.h"

namespace clusterd::scenario {

void Player::add_load() {
  // load vm1 8 [3]: the guest demands 8 processors and uses 3 GiB. With 0, it is idle.
  commands_["load"] = [this](const Words& w) {
    MeasuredUse demand = sim::kIdleGuest;
    demand.cpu += static_cast<std::uint32_t>(number(word(w, 2)) * 1000);
    if (w.size() > 3) demand.memory = static_cast<std::uint32_t>(number(w[3]) << 10);
    cluster().env().world.demands[sim::vm_id(vm_number(w[1]))] = demand;
  };
  // pressure n1 60: other programs make tasks wait for a processor 60 % of the time.
  commands_["pressure"] = [this](const Words& w) {
    const auto share = static_cast<std::uint32_t>(number(word(w, 2)) * 10'000);
    cluster().env().world.pressures[node(w[1]).id()].cpu = share;
  };
}

}  // namespace clusterd::scenario
