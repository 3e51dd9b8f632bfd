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
  commands_["eject"] = [this](const Words& w) {
    run("virsh-set " + word(w, 1) + " " + sim::disk_key(word(w, 2)));
  };
  commands_["fill-image"] = [this](const Words& w) {
    cluster().env().world.backups.fill(word(w, 1));
  };
  // apply-disks n1 vm1 vdb=/san/data vdc=: declares or removes these disks in one change.
  commands_["apply-disks"] = [this](const Words& w) {
    sim::SimNode& at = running_node(word(w, 1));
    const Configuration& config = at.state().config;
    RunningDevices devices =
        sim::devices_of(config.domain_xml.at(config.vms.at(word(w, 2)).domain.xml).text(), {});
    for (std::size_t i = 3; i < w.size(); ++i) {
      const auto [target, source] = key_and_value(w[i]);
      const std::string key = sim::disk_key(target);
      devices.erase(key);
      if (!source.empty()) devices[key] = sim::simulated_device(key, source);
    }
    reply_ = cluster().request(at.id(), sim::redeclare(config, w[2], devices));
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

// disks vm1 vda=/san/vm1 vdb=/san/data | image /san/data data
std::string Player::check_disks(const Words& condition) const {
  sim::SimWorld& world = cluster().env().world;
  if (condition[0] == "image") {
    const auto image = world.backups.disks.find(word(condition, 1));
    const bool has_data = image != world.backups.disks.end() && !image->second.data.is_empty();
    return has_data == either(word(condition, 2), "data", "empty") ? "" : "that is not so";
  }
  if (word(condition, 1) == "compared") {
    return world.backups.compared_starts.empty() ? "no start was compared with a point" : "";
  }
  const VmId vm = sim::vm_id(vm_number(word(condition, 1)));
  const auto hosts = world.active_on(vm);
  if (hosts.empty()) return "it runs nowhere";
  sim::SimDiskSources wanted;
  for (std::size_t i = 2; i < condition.size(); ++i) wanted.insert(key_and_value(condition[i]));
  const sim::SimDiskSources disks = sim::disks_of(world.host(hosts.front()).domains.at(vm).devices);
  std::string found = "it has";
  for (const auto& [target, source] : disks) found += " " + target + "=" + source;
  return disks == wanted ? "" : found;
}

}  // namespace clusterd::scenario
