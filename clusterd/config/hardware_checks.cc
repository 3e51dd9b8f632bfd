#include "clusterd/config/hardware_checks.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <regex>
#include <string>
#include <utility>
#include <vector>

#include "clusterd/base/notice.h"
#include "clusterd/domain/generated_domain.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/config/address_space.h"
#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/config/hardware.h"
#include "clusterd/notices/hardware.h"

namespace clusterd::config {
namespace {

// Returns why no host can start a VM with this much memory, or nullopt.
std::optional<Notice> address_space_problem(const VmHardware& hardware, std::uint64_t memory,
                                            const HostDefaults& hosts) {
  // The limit of guests and firmware with four levels of page tables.
  constexpr std::uint32_t kMaxGuestBits = 46;
  if (lacks_address_bits(hardware, memory)) return notice::config_memory_needs_version();
  const std::uint32_t needed = needed_address_bits(hardware, memory);
  const std::uint32_t available =
      hosts.address_bits == 0 ? kMaxGuestBits : std::min(hosts.address_bits, kMaxGuestBits);
  if (needed <= std::max(available, kFewestAddressBits)) return std::nullopt;
  return notice::config_memory_needs_bits(needed, available);
}

void check_cpu_keys(const VmHardware& hardware, Resources size, std::vector<Finding>& findings) {
  static const std::regex kFeature("-?[a-z0-9][a-z0-9._-]{0,63}", std::regex::icase);
  for (const std::string& feature : hardware.cpu_features) {
    if (std::regex_match(feature, kFeature) && !hardware.cpu_features.contains("-" + feature)) {
      continue;
    }
    findings.push_back({".cpu_features", notice::config_invalid_cpu_feature(feature)});
  }
  const std::uint32_t limit = domain::vcpu_limit(hardware, size.vcpus);
  if (limit % hardware.cores_per_socket.value_or(1) != 0) {
    findings.push_back({".cores_per_socket", notice::config_cores_per_socket(limit)});
  }
}

void check_boot_order(const VmHardware& hardware, std::vector<Finding>& findings) {
  const std::vector<std::string> known = domain::boot_devices(hardware);
  for (const std::string& device : hardware.boot) {
    if (std::ranges::count(known, device) != 0) continue;
    findings.push_back({".boot", notice::config_boot_device(device, known)});
  }
}

}  // namespace

std::vector<Finding> check_generated_hardware(const VmHardware& hardware, Resources size,
                                              const HostDefaults& hosts,
                                              const VmDeclaration* stored, bool existed) {
  std::vector<Finding> findings;
  const VmHardware before = stored != nullptr ? stored->hardware : VmHardware{};
  if (auto problem = address_space_problem(hardware, size.memory, hosts)) {
    // Only a change that causes the problem or makes it worse is rejected.
    const bool had_it =
        stored == nullptr
            ? existed
            : before.is_set() && before.version == hardware.version &&
                  address_space_problem(before, stored->domain.size.memory, hosts) == problem &&
                  needed_address_bits(before, stored->domain.size.memory) >=
                      needed_address_bits(hardware, size.memory);
    findings.push_back({hardware.max_memory ? ".max_memory" : ".memory", std::move(*problem),
                        had_it ? Severity::warning : Severity::error});
  }
  check_cpu_keys(hardware, size, findings);
  check_boot_order(hardware, findings);
  if (!hardware.time_zone.empty() && hardware.os != GuestSystem::windows) {
    findings.push_back({".time_zone", notice::config_time_zone_unused()});
  }
  for (const auto& [target, disk] : hardware.disks) {
    const bool was_sata = before.disks.contains(target) && before.disks.at(target).bus == disk.bus;
    if (disk.bus != DiskBus::sata || was_sata) continue;
    findings.push_back(
        {".disks." + target + ".bus", notice::config_sata_hangs_unseen(), Severity::warning});
  }
  return findings;
}

}  // namespace clusterd::config
