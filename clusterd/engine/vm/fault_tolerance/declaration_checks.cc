#include "clusterd/engine/vm/fault_tolerance/declaration_checks.h"

#include <algorithm>
#include <set>

#include "clusterd/engine/kernel/queries.h"
#include "clusterd/engine/vm/devices/partial_disks.h"
#include "clusterd/engine/vm/fault_tolerance/pairs.h"
#include "clusterd/model/config/relations.h"
#include "clusterd/model/config/storage_queries.h"
#include "clusterd/notices/fault_tolerance.h"

namespace clusterd {
namespace {

// Both QEMU processes can have these at the same time, and none of them has state of its own.
bool is_stateless(const Need& need) {
  using enum NeedKind;
  for (const NeedKind kind : {readable_path, bridge, network, nwfilter, firmware, program}) {
    if (need.kind == kind) return true;
  }
  return need.kind == definition;
}

bool is_file(const Need& need) {
  return need.kind == NeedKind::writable_file;
}

bool is_plain_virtio_file(const DomainFacts& domain, const std::string& key) {
  const DeviceFacts& disk = domain.devices.at(key);
  const DeviceSignature* signature = find_device(domain.signatures, key);
  const bool has_bus = signature != nullptr && signature->details.contains("bus");
  const bool is_virtio =
      has_bus ? signature->details.at("bus") == "virtio" : key.starts_with("disk/vd");
  return is_virtio && disk.reads.empty() && !disk.shareable && !disk.transient &&
         (signature == nullptr || !signature->optional) && std::ranges::all_of(disk.needs, is_file);
}

void add_device_features(const VmDeclaration& vm, std::vector<Notice>& features) {
  const DomainFacts& domain = vm.domain;
  const std::vector<std::string> disks = replicated_disks(vm);
  if (disks.size() != 1) features.push_back(notice::feature_disk_count(disks.size()));
  for (const std::string& key : disks) {
    if (!is_plain_virtio_file(domain, key)) features.push_back(notice::feature_disk(key));
  }
  if (domain.firmware_state) features.push_back(notice::feature_firmware_state());
  std::set<Need> needs = domain.needs;
  for (const auto& [key, device] : domain.devices) {
    if (std::ranges::count(disks, key) == 0) needs.insert(device.needs.begin(), device.needs.end());
  }
  std::erase_if(needs, is_file);
  for (const Need& need : needs) {
    if (is_stateless(need)) continue;
    features.push_back(notice::feature_host_resource(yaml_value(need.kind), need.name));
  }
  std::size_t interfaces = 0;
  for (const auto& [key, device] : domain.signatures) {
    for (const char* kind : {"filesystem/", "hostdev/", "shmem/", "redirdev/", "vsock/"}) {
      if (key.starts_with(kind)) features.push_back(notice::feature_device(key));
    }
    if (!key.starts_with(kInterfaceKey)) continue;
    if (++interfaces == 2) features.push_back(notice::feature_interfaces());
    const auto model = device.details.find("model");
    if (model == device.details.end() || model->second != "virtio") {
      features.push_back(notice::feature_interface_model(key));
    }
  }
}

// COLO holds only IPv4 packets until the next checkpoint.
void add_address_features(const VmDeclaration& vm, std::vector<Notice>& features) {
  for (const auto& [name, network] : vm.hardware.networks) {
    for (const std::string& address : network.address) {
      if (address.find(':') == std::string::npos) continue;
      features.push_back(notice::feature_ipv6_address(address));
    }
  }
}

// Returns the unsupported settings that would take effect while the guest runs.
std::vector<Notice> policy_features(const Configuration& config, const Relations& relations,
                                    const std::string& name) {
  const VmDeclaration& vm = config.vms.at(name);
  const ResolvedVm policy = resolve(config, vm);
  std::vector<Notice> features;
  if (!policy.backup.repository.empty()) features.push_back(notice::feature_backup_policy());
  if (std::ranges::any_of(config.recovery_plans,
                          [&](const auto& plan) { return plan.second.vms.contains(name); })) {
    features.push_back(notice::feature_recovery_plan());
  }
  if (!policy.resources.empty()) features.push_back(notice::feature_resources());
  const VmRelations& related = relations.of(vm.domain.uuid);
  if (!related.apart.empty() || !related.group.empty()) {
    features.push_back(notice::feature_affinity());
  }
  return features;
}

std::optional<Notice> node_shortage(const ClusterState& state) {
  std::vector<std::string> unfit;
  for (const auto& [id, node] : state.nodes) {
    if (pair_blocker(state, id)) unfit.push_back(node.name);
  }
  if (state.nodes.size() - unfit.size() >= 2) return std::nullopt;
  return notice::config_fault_tolerance_needs_qemu(unfit);
}

bool is_declared_fault_tolerant(const Configuration& config, const VmDeclaration& vm) {
  const bool* value = effective_value(config, vm, &VmPolicy::fault_tolerant);
  return value != nullptr && *value;
}

// Returns the names of the VMs in `next` that are declared as fault tolerant, or still run as such.
std::set<std::string> fault_tolerant_names(const ClusterState& state, const Configuration& next) {
  std::set<std::string> names;
  const VmDeclarations unchanged =
      state.config.profiles == next.profiles ? state.config.vms : VmDeclarations();
  for_each_difference(unchanged, next.vms, [&](const std::string& name, auto*, auto* now) {
    if (now == nullptr) return;
    const auto known = state.vms.find(now->domain.uuid);
    if (is_declared_fault_tolerant(next, *now) ||
        (known != state.vms.end() && is_replicable(known->second))) {
      names.insert(name);
    }
  });
  for (const auto& [id, vm] : state.vms.in(VmSet::fault_tolerant)) {
    if (next.vms.contains(vm.name)) names.insert(vm.name);
  }
  return names;
}

// Returns whether `declared` lacks the file on which a replicable run has started.
bool lacks_running_disk(const VmState& vm, const VmDeclaration& declared) {
  if (!is_replicable(vm)) return false;
  const std::string key = std::string(kDiskKey) + vm.fault_tolerance->run->disk;
  const DeviceSignature* running = find_device(vm.definition.running, key);
  return running != nullptr && !has_disk(declared.domain, running->source);
}

}  // namespace

std::optional<Notice> device_blocker(const ClusterState& state, const VmState& vm) {
  if (has_changed_devices(vm)) return notice::unprotected_changed_devices(vm.name);
  const VmDeclaration* declared = vm_declaration(state, vm);
  if (declared == nullptr || !lacks_running_disk(vm, *declared)) return std::nullopt;
  return notice::unprotected_other_disk(vm.name);
}

std::vector<std::string> replicated_disks(const VmDeclaration& vm) {
  const std::string seed = vm.hardware.cloud_init ? std::string(kDiskKey) + kSeedTarget : "";
  std::vector<std::string> keys;
  for (const auto& [key, device] : vm.domain.devices) {
    if (key.starts_with(kDiskKey) && !device.writes.empty() && key != seed) keys.push_back(key);
  }
  return keys;
}

std::vector<Finding> check_fault_tolerance(const ClusterState& state, const Configuration& next) {
  const std::set<std::string> names = fault_tolerant_names(state, next);
  if (names.empty()) return {};
  const Relations relations(next);
  std::vector<Finding> findings;
  for (const std::string& name : names) {
    const VmDeclaration& vm = next.vms.at(name);
    const std::string path = "vms." + name + ".fault_tolerant";
    const auto known = state.vms.find(vm.domain.uuid);
    const bool is_known = known != state.vms.end() && is_fault_tolerant(known->second);
    std::vector<Notice> features = policy_features(next, relations, name);
    if (!is_declared_fault_tolerant(next, vm)) {
      if (features.empty() || !is_known || !is_replicable(known->second)) continue;
      findings.push_back({"vms." + name, notice::config_fault_tolerance_still_runs(name)});
      continue;
    }
    if (resolve(next, vm).failback == Failback::automatic) {
      features.push_back(notice::feature_failback());
    }
    if (state.backups.snapshots.contains(vm.domain.uuid)) {
      features.push_back(notice::feature_snapshots());
    }
    if (!is_known && known != state.vms.end() && known->second.disks.restore) {
      features.push_back(notice::feature_restore());
    }
    add_device_features(vm, features);
    add_address_features(vm, features);
    for (const Notice& feature : features) {
      findings.push_back({path, notice::config_fault_tolerance_unsupported(feature)});
    }
    const auto warn = [&](Notice risk) {
      findings.push_back({path, std::move(risk), Severity::warning});
    };
    if (is_known) {
      const bool ends =
          !device_blocker(state, known->second) && lacks_running_disk(known->second, vm);
      if (ends) warn(notice::config_fault_tolerance_other_disk(name));
      continue;
    }
    if (auto shortage = node_shortage(state)) findings.push_back({path, std::move(*shortage)});
    warn(notice::config_fault_tolerance_experimental());
    if (state.view.votes.size() == 2) warn(notice::config_fault_tolerance_two_nodes());
    if (vm.domain.virt_type == "qemu") warn(notice::config_fault_tolerance_emulated());
  }
  return findings;
}

}  // namespace clusterd
