#include "clusterd/config/drift.h"

#include <fmt/core.h>

#include <map>
#include <optional>

#include "clusterd/base/serialize.h"
#include "clusterd/model/config/merge.h"
#include "clusterd/model/config/resolve.h"
#include "clusterd/model/config/storage_queries.h"
#include "clusterd/notices/inquiry.h"

namespace clusterd::config {
namespace {

// What is written to a volume only when it is created.
struct FirstBootData {
  VolumeName volume;
  std::string path;  // of its key below the VM; empty if the declaration makes no statement
  Digest digest;
};

// The digests are of the declared values, because the generated files vary between releases.
std::map<std::string, FirstBootData> first_boot_data(const VmHardware& hardware) {
  std::map<std::string, FirstBootData> all;
  for (const auto& [target, disk] : hardware.disks) {
    const std::string key = disk.image.empty() ? ".from" : ".image";
    const std::string value = disk.image + disk.from;
    all[target] = {{disk.storage, disk.volume},
                   value.empty() ? "" : fmt::format(".disks.{}{}", target, key),
                   digest_of(value)};
  }
  if (const auto& seed = hardware.cloud_init) {
    Hasher hasher;
    write(hasher, seed->ssh_keys);
    write(hasher, seed->user_data);
    write(hasher, seed->network_config);
    for (const auto& [name, network] : hardware.networks) {
      if (network.address.empty()) continue;
      for (const auto* text : {&name, &network.mac}) write(hasher, *text);
      for (const auto* list : {&network.address, &network.gateway, &network.dns}) {
        write(hasher, *list);
      }
    }
    all[kSeedTarget] = {{seed->storage, seed->volume}, ".cloud_init", hasher.digest()};
  }
  return all;
}

std::map<std::string, Digest> earlier_contents(const VmDeclaration& vm, const VmDeclaration& old) {
  std::map<std::string, Digest> contents;
  const auto before = first_boot_data(old.hardware);
  for (const auto& [target, data] : first_boot_data(vm.hardware)) {
    const auto same = before.find(target);
    if (same == before.end() || same->second.volume != data.volume) continue;
    const Digest first =
        old.filled_with.contains(target) ? old.filled_with.at(target) : same->second.digest;
    if (first != data.digest) contents[target] = first;
  }
  return contents;
}

// A VM that is stopped with a reason is held by a shutdown of the cluster or by a recovery plan.
DesiredState state_by_hand(const VmReport& vm) {
  if (is_shut_down_by_guest(vm)) return DesiredState::stopped;
  const bool is_held = vm.state == VmStatus::stopped && vm.reason;
  return is_held ? vm.declared.value_or(vm.desired) : vm.desired;
}

// A change of the declared state ends the effect of a command.
std::optional<Notice> state_drift(const VmReport& vm, DesiredState declared) {
  if (vm.declared != declared) return std::nullopt;
  const DesiredState actual = state_by_hand(vm);
  const char* verb = declared == DesiredState::running ? "start" : "stop";
  if (actual == DesiredState::unmanaged) verb = "manage";
  if (declared == DesiredState::unmanaged) verb = "unmanage";
  return notice::drift_state(vm.name, yaml_value(actual), yaml_value(declared), verb);
}

}  // namespace

std::vector<Finding> record_first_boot_data(Declarations& files, const Configuration& stored,
                                            const std::set<std::string>& accepted) {
  std::vector<Finding> errors;
  for (const std::string& name : accepted) {
    if (!files.vms.contains(name)) errors.push_back({"vms", notice::drift_unknown_vm(name)});
  }
  const VmDeclarations given = files.vms;
  for (const auto& [name, declared] : given) {
    const bool is_compared = stored.vms.contains(name) && !accepted.contains(name);
    auto contents = is_compared ? earlier_contents(declared, stored.vms.at(name))
                                : std::map<std::string, Digest>();
    if (contents == declared.filled_with) continue;
    VmDeclaration vm = declared;
    vm.filled_with = std::move(contents);
    files.vms.insert_or_assign(name, std::move(vm));
  }
  return errors;
}

std::vector<Finding> find_drift(const Declarations& files, const Configuration& stored,
                                const StatusReport& status) {
  std::vector<Finding> drift;
  for (const auto& [name, vm] : files.vms) {
    if (vm.filled_with.empty()) continue;
    for (const auto& [target, data] : first_boot_data(vm.hardware)) {
      if (!vm.filled_with.contains(target) || data.path.empty()) continue;
      drift.push_back(
          {"vms." + name + data.path, notice::drift_first_boot_data(name), Severity::warning});
    }
  }
  const Configuration next = merge(stored, files);
  for (const VmReport& vm : status.vms) {
    if (state_by_hand(vm) == vm.declared || !files.vms.contains(vm.name)) continue;
    if (auto found = state_drift(vm, resolve(next, files.vms.at(vm.name)).state)) {
      drift.push_back({"vms." + vm.name, std::move(*found), Severity::warning});
    }
  }
  return drift;
}

}  // namespace clusterd::config
