#include "clusterd/config/hardware_defaults.h"

#include <algorithm>
#include <cstdint>
#include <set>
#include <string>

#include "clusterd/base/uuid.h"
#include "clusterd/config/volume_names.h"
#include "clusterd/domain/generated_domain.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/hardware.h"
#include "clusterd/model/vm/identity_mark.h"

namespace clusterd::config {
namespace {

// A declared feature overrules its opposite among `defaults`.
void add_default_features(VmHardware& hardware, const std::set<std::string>& defaults) {
  for (const std::string& feature : defaults) {
    const std::string opposite = feature.starts_with('-') ? feature.substr(1) : "-" + feature;
    if (!hardware.cpu_features.contains(opposite)) hardware.cpu_features.insert(feature);
  }
}

// A change of the version chooses the CPU again, so that one key brings all new defaults.
void complete_cpu(VmHardware& hardware, const VmHardware& before, const HostDefaults& hosts) {
  const bool keeps = before.is_set() && before.version == hardware.version;
  if (hardware.cpu.empty() && keeps) {
    hardware.cpu = before.cpu;
    add_default_features(hardware, before.cpu_features);
  } else if (hardware.cpu.empty()) {
    hardware.cpu = hardware.version ? hosts.cpu : hosts.first_cpu;
    if (hardware.version) add_default_features(hardware, hosts.cpu_features);
  } else if (hardware.cpu == "host-model" && hardware.version && hardware.cpu_features.empty()) {
    const bool is_same = keeps && before.cpu == hardware.cpu;
    hardware.cpu_features = is_same ? before.cpu_features : hosts.host_model_features;
  }
}

}  // namespace

bool predates_hardware_versions(const std::string& cluster, const std::string& name,
                                const VmDeclaration& vm) {
  const VmHardware& hardware = vm.hardware;
  const auto uuid = Uuid::parse(hardware.uuid);
  if (!uuid || has_identity_mark(*uuid)) return false;
  bool is_export = !hardware.cpu.empty() && !hardware.machine.empty();
  std::set<std::string> names = vm.renamed_from;
  names.insert(name);
  for (const auto& [target, disk] : hardware.disks) {
    is_export = is_export && !disk.storage.empty() && !disk.volume.empty();
    if (const auto parts = DefaultVolumeName::parse(disk.volume)) names.insert(parts->stem);
  }
  // Every later export has the key, and no later release derives a UUID from the names.
  return is_export || std::ranges::any_of(names, [&](const std::string& first_name) {
           return identity_from_names(cluster, first_name) == *uuid;
         });
}

void complete_hardware_defaults(VmHardware& hardware, const VmHardware& before,
                                const HostDefaults& hosts, const ClusterSettings& cluster) {
  const std::uint32_t omitted =
      before.is_set() ? before.version.value_or(1) : hosts.hardware_version;
  hardware.version = hardware.version.value_or(omitted);
  if (hardware.version == 1U) hardware.version.reset();
  complete_cpu(hardware, before, hosts);
  if (hardware.machine.empty()) {
    hardware.machine = before.is_set() ? before.machine : domain::kDefaultMachine;
  }
  if (!hardware.version || hardware.os != GuestSystem::windows) return;
  for (const std::string& zone : {before.time_zone, cluster.time_zone, std::string("UTC")}) {
    if (hardware.time_zone.empty()) hardware.time_zone = zone;
  }
}

void declare_hardware_version(VmHardware& hardware) {
  if (hardware.is_set()) hardware.version = hardware.version.value_or(1);
}

}  // namespace clusterd::config
