#include "clusterd/adapters/host/disk_locks.h"

#include <algorithm>

#include "clusterd/notices/host.h"
#include "clusterd/os/settings_file.h"

namespace clusterd::host {
namespace {

constexpr std::size_t kMaxNamedVms = 5;

// Returns the list of the VMs whose domain matches, or nullopt if there are none.
template <class Is>
std::optional<Notice> vms_of(const Configuration& config, const Is& is) {
  std::vector<std::string> names;
  std::size_t count = 0;
  for (const auto& [name, vm] : config.vms) {
    if (is(vm.domain) && ++count <= kMaxNamedVms) names.push_back(name);
  }
  if (count == 0) return std::nullopt;
  const std::size_t more = count - names.size();
  return notice::locks_vm_list(names, more > 0 ? std::optional(more) : std::nullopt);
}

// Returns whether a disk that only this VM may write matches. A block device is tested by its path,
// because its identity may name the iSCSI LUN or the RBD image behind it.
template <class Is>
bool has_disk(const DomainFacts& domain, const Is& is) {
  return std::any_of(domain.devices.begin(), domain.devices.end(), [&](const auto& entry) {
    const DeviceFacts& device = entry.second;
    if (device.writes.empty() || device.shareable || entry.first == kNvramKey) return false;
    for (const Need& need : device.needs) {
      if (need.kind == NeedKind::writable_device) return is(need.name);
    }
    return is(device.writes);
  });
}

template <class Is>
std::optional<Notice> vms_with_disk(const Configuration& config, const Is& is) {
  return vms_of(config, [&](const DomainFacts& domain) { return has_disk(domain, is); });
}

bool is_device(const std::string& disk) {
  return disk.starts_with("/dev/");
}
bool is_file(const std::string& disk) {
  return disk.starts_with('/') && !is_device(disk);
}
bool is_remote(const std::string& disk) {
  return !disk.starts_with('/');
}

Notice device_locks(const DiskLocks& locks, const Notice& vms) {
  if (!locks.automatic) {
    return locks.manager == "sanlock" ? notice::locks_sanlock_not_automatic(vms)
                                      : notice::locks_lockd_not_automatic(vms);
  }
  if (locks.lockspace.empty()) return notice::locks_devices_local(vms);
  return notice::locks_devices_in_lockspace(vms, locks.manager, locks.lockspace);
}

}  // namespace

DiskLocks read_disk_locks(const std::string& etc) {
  DiskLocks locks;
  locks.manager = read_keys(etc + "/libvirt/qemu.conf")["lock_manager"];
  const bool sanlock = locks.manager == "sanlock";
  if (!sanlock && locks.manager != "lockd") return {};  // for example "nop"
  auto keys = read_keys(etc + "/libvirt/qemu-" + locks.manager + ".conf");
  const std::string& automatic = keys["auto_disk_leases"];
  locks.automatic = automatic.empty() ? !sanlock : automatic != "0";
  if (sanlock) {
    locks.lockspace = keys["disk_lease_dir"];
    if (locks.lockspace.empty()) locks.lockspace = "/var/lib/libvirt/sanlock";
    locks.sanlock_watchdog = read_keys(etc + "/sanlock/sanlock.conf")["use_watchdog"] != "0";
    for (const char* file : {"/default/sanlock", "/sysconfig/sanlock"}) {
      for (const auto& [key, options] : read_keys(etc + file)) {
        if (options.find("-w 0") != std::string::npos) locks.sanlock_watchdog = false;
      }
    }
  } else {
    for (const char* key : {"scsi_lockspace_dir", "lvm_lockspace_dir", "file_lockspace_dir"}) {
      if (!keys[key].empty()) locks.lockspace = keys[key];
    }
  }
  return locks;
}

std::vector<LockFinding> evaluate_disk_locks(const DiskLocks& locks, const Configuration& config) {
  std::vector<LockFinding> findings;
  const auto has = [&](const DomainFacts& domain, const char* element) {
    const auto xml = config.domain_xml.find(domain.xml);
    return xml != config.domain_xml.end() && xml->second.text().find(element) != std::string::npos;
  };
  if (const auto vms = vms_with_disk(config, is_file)) {
    findings.push_back({false, notice::locks_files(*vms, locks.automatic ? locks.manager : "")});
  }
  const auto devices = vms_of(config, [&](const DomainFacts& domain) {
    return has_disk(domain, is_device) && (locks.automatic || !has(domain, "<lease"));
  });
  if (devices) {
    findings.push_back(
        {locks.lockspace.empty() || !locks.automatic, device_locks(locks, *devices)});
  }
  if (const auto vms = vms_with_disk(config, is_remote)) {
    findings.push_back({false, notice::locks_network_disks(*vms)});
  }
  const auto shared =
      vms_of(config, [&](const DomainFacts& domain) { return has(domain, "<shareable"); });
  if (shared) findings.push_back({true, notice::locks_shareable_disks(*shared)});
  if (!locks.sanlock_watchdog) findings.push_back({true, notice::locks_sanlock_watchdog_off()});
  return findings;
}

}  // namespace clusterd::host
