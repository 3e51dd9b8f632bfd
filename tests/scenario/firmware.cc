// The commands and conditions for UEFI variables and TPM state.
#include "tests/sim/firmware.h"

#include "tests/scenario/player.h"

namespace clusterd::scenario {

void Player::add_firmware() {
  // write-firmware vm1: the guest writes the next version number, which counts from 1.
  commands_["write-firmware"] = [this](const Words& w) {
    sim::write_firmware(cluster(), node_of_vm(word(w, 1)), sim::vm_id(vm_number(w[1])));
  };
  // lose-firmware-key n2: takes effect with the node's next list of domains.
  commands_["lose-firmware-key"] = [this](const Words& w) {
    node(word(w, 1)).hypervisor().facts().firmware_keys.clear();
  };
}

// firmware vm1 2: compares the version that the running guest really has.
// snapshots vm1 2: compares the number of snapshots that libvirt lists for it.
std::string Player::check_firmware(const Words& condition) const {
  const std::uint32_t vm = vm_number(word(condition, 1));
  const auto nodes = cluster().active_on(vm);
  if (nodes.size() != 1) return "it does not run on one node";
  if (condition.front() == "snapshots") {
    auto lists = cluster().node(nodes.front()).host().snapshot_lists;
    const auto listed = lists[sim::vm_id(vm)].count;
    return listed == number(word(condition, 2)) ? "" : fmt::format("it has {} snapshots", listed);
  }
  const auto version = cluster().node(nodes.front()).host().domains.at(sim::vm_id(vm)).firmware;
  return version == number(word(condition, 2)) ? "" : fmt::format("it has version {}", version);
}

}  // namespace clusterd::scenario
