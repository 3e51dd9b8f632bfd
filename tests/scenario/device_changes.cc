// The commands and conditions for devices that change while a VM runs.
#include "tests/sim/devices.h"

#include "tests/scenario/player.h"

namespace clusterd::scenario {

void Player::add_device_changes() {
  // virsh-set vm1 disk/vda /san/overlay. Without a source, the device is detached.
  commands_["virsh-set"] = [this](const Words& w) {
    sim::SimHypervisor& libvirt = node_of_vm(word(w, 1)).hypervisor();
    if (!libvirt.change_device(sim::vm_id(vm_number(w[1])), word(w, 2), w.size() > 3 ? w[3] : "")) {
      throw Failure("libvirt rejects the change");
    }
  };
  commands_["virsh-snapshot"] = [this](const Words& w) {
    sim::SimHypervisor& libvirt = node_of_vm(word(w, 1)).hypervisor();
    if (!libvirt.take_snapshot(sim::vm_id(vm_number(w[1])))) {
      throw Failure("libvirt rejects the snapshot");
    }
  };
  // virsh-revert vm1 5s [fails]: the new QEMU reaches the hook after this time.
  commands_["virsh-revert"] = [this](const Words& w) {
    sim::SimHypervisor& libvirt = node_of_vm(word(w, 1)).hypervisor();
    if (!libvirt.revert(sim::vm_id(vm_number(w[1])), span(word(w, 2)), w.back() == "fails")) {
      throw Failure("libvirt rejects the revert");
    }
  };
  // apply-device n1 vm1 disk/vdb [/san/data]: declares the device, or removes its declaration.
  commands_["apply-device"] = [this](const Words& w) {
    sim::SimNode& at = running_node(word(w, 1));
    reply_ = cluster().request(at.id(), sim::declare_device(at.state().config, word(w, 2),
                                                            word(w, 3), w.size() > 4 ? w[4] : ""));
  };
  // apply-image n1 vm1 /san/base [--force]: declares the VM with this disk vda.
  commands_["apply-image"] = [this](const Words& w) {
    sim::SimNode& at = running_node(word(w, 1));
    ApplyConfiguration request;
    request.base = at.state().config.version;
    request.upsert.vms[word(w, 2)] = cluster().declarations().vms.at(w[2]);
    sim::declare_image(request.upsert, w[2], word(w, 3));
    if (w.back() == "--force") request.force_vms = {w[2]};
    reply_ = cluster().request(at.id(), request);
  };
}

// source vm1 disk/vda /san/overlay|none: compares the device with which the guest really runs.
std::string Player::check_source(const Words& condition) const {
  const VmId vm = sim::vm_id(vm_number(word(condition, 1)));
  const auto hosts = cluster().env().world.active_on(vm);
  if (hosts.empty()) return "it runs nowhere";
  const RunningDevices& devices = cluster().env().world.host(hosts.front()).domains.at(vm).devices;
  const auto device = devices.find(word(condition, 2));
  const std::string source = device == devices.end() ? "none" : device->second.signature.source;
  return source == word(condition, 3) ? "" : "its source is " + source;
}

}  // namespace clusterd::scenario
