#include "clusterd/model/config/check_domains.h"

#include <algorithm>

#include "clusterd/model/config/disk_identity.h"
#include "clusterd/model/config/exclusive_needs.h"
#include "clusterd/notices/config.h"
#include "clusterd/notices/host_devices.h"
#include "clusterd/notices/reconfigure.h"

namespace clusterd {
namespace {

struct DiskWriter {
  const std::string* vm;
  const DeviceFacts* device;
};

// Returns the UUID of the libvirt secret with which the device opens the RBD image that it writes.
std::string ceph_secret(const DeviceFacts& device) {
  for (const Need& need : device.needs) {
    if (need.name == device.writes) return need.detail(need_detail::kSecretUuid);
  }
  return {};
}

// Returns the conflict of a device with the devices of other VMs that write the same source.
std::optional<Finding> check_written(const DiskIndex<DiskWriter>& writers, const std::string& vm,
                                     const DeviceFacts& device) {
  const std::string path = "vms." + vm + ".domain";
  const auto conflicts = [&](const DiskWriter& other) {
    return *other.vm != vm && !(other.device->shareable && device.shareable);
  };
  if (const DiskWriter* other = writers.find(device.writes, conflicts)) {
    return Finding{path, notice::config_duplicate_disk(device.writes, *other->vm)};
  }
  // Different monitors may belong to one Ceph cluster, and certainly do if one key opens both.
  if (!device.writes.starts_with("rbd:")) return std::nullopt;
  const std::string_view image = without_servers(device.writes);
  const std::string secret = ceph_secret(device);
  const DiskWriter* same_key = writers.find(image, [&](const DiskWriter& other) {
    return conflicts(other) && !secret.empty() && ceph_secret(*other.device) == secret;
  });
  if (same_key != nullptr) {
    return Finding{path, notice::config_duplicate_disk(device.writes, *same_key->vm)};
  }
  const DiskWriter* namesake = writers.find(image, conflicts);
  if (namesake == nullptr) return std::nullopt;
  return Finding{path, notice::config_disk_possibly_shared(device.writes, *namesake->vm),
                 Severity::warning};
}

void check_disk_users(const VmDeclarations& vms, std::vector<Finding>& findings) {
  DiskIndex<DiskWriter> writers;
  for (const auto& [name, vm] : vms) {
    for (const auto& [key, device] : vm.domain.devices) {
      if (device.writes.empty()) continue;
      if (auto finding = check_written(writers, name, device)) findings.push_back(*finding);
      writers.add(device.writes, {&name, &device});
    }
  }
  for (const auto& [name, vm] : vms) {
    for (const auto& [key, device] : vm.domain.devices) {
      for (const std::string& source : device.reads) {
        // A guest may read a shareable disk, but an overlay needs a base that never changes.
        const bool is_base = !device.writes.empty() || &source != &device.reads.front();
        const DiskWriter* writer = writers.find(
            source, [&](const DiskWriter& other) { return is_base || !other.device->shareable; });
        if (writer == nullptr) continue;
        findings.push_back(
            {"vms." + name + ".domain", notice::config_read_disk_is_written(source, *writer->vm)});
      }
    }
  }
}

bool is_pinning(const Need& need) {
  return need.kind == NeedKind::host_cpus || need.kind == NeedKind::host_numa_nodes;
}

// Warns if a VM needs a port or a host device of an earlier VM. The scheduler keeps the two apart
// (relations.h), which is a surprise unless a rule states it.
void check_rivals(const VmDeclarations& vms, const std::map<std::string, ResolvedVm>& resolved,
                  std::vector<Finding>& findings) {
  const auto avoids = [&](const std::string& one, const std::string& other) {
    return resolved.at(one).placement.anti_affinity.contains(other);
  };
  using User = std::pair<std::string, Need>;
  std::map<std::pair<NeedKind, std::string>, std::vector<User>> all_users;
  for (const auto& [name, vm] : vms) {
    for (const Need& need : exclusive_needs(vm.domain.devices)) {
      const std::string path = "vms." + name + ".domain";
      std::vector<User>& users = all_users[{need.kind, need.name}];
      if (users.size() == kMaxExclusiveUsers) {
        findings.push_back({path, notice::config_too_many_rivals(need.name, kMaxExclusiveUsers)});
        continue;
      }
      users.emplace_back(name, need);
      const auto collides = [&](const User& user) { return needs_collide(user.second, need); };
      const std::string& first = std::ranges::find_if(users, collides)->first;
      if (first == name || avoids(first, name) || avoids(name, first)) continue;
      const bool is_port = need.kind == NeedKind::tcp_port;
      const auto& twice = is_port ? notice::config_port_twice : notice::config_host_device_twice;
      findings.push_back({path, twice(need.name, first), Severity::warning});
    }
  }
}

void warn_about_domain(const std::string& name, const DomainFacts& domain, const ResolvedVm& vm,
                       std::vector<Finding>& findings) {
  const auto warn = [&](const char* key, Notice problem) {
    findings.push_back({"vms." + name + "." + key, std::move(problem), Severity::warning});
  };
  if (vm.size.memory < domain.size.memory) {
    warn("memory",
         notice::config_memory_below_domain(Bytes{vm.size.memory}, Bytes{domain.size.memory}));
  }
  // With these rules, the operator has stated which nodes have the hardware.
  if (!vm.placement.allow.empty() || !vm.requires_.empty()) return;
  if (!vm.placement.node_selector.empty()) return;
  for (const Need& need : domain.needs) {
    if (need.kind != NeedKind::huge_pages) continue;
    warn("domain", notice::config_huge_pages_unrestricted(Bytes{need.bytes}));
  }
  if (std::any_of(domain.needs.begin(), domain.needs.end(), is_pinning)) {
    warn("domain", notice::config_pinning_unrestricted());
  }
  for (const auto& [key, device] : domain.devices) {
    for (const Need& need : device.needs) {
      if (is_host_device(need)) warn("domain", notice::config_host_device_unrestricted(need.name));
    }
  }
}

void check_disk_sizes(const std::string& name, const VmDeclaration& vm,
                      std::vector<Finding>& findings) {
  if (vm.domain.xml == Digest{}) return;  // an offline plan needs no domain
  const Devices& devices = vm.domain.devices;
  for (const auto& [target, bytes] : vm.disk_sizes) {
    const auto disk = devices.find(std::string(kDiskKey) + target);
    if (disk != devices.end() && !disk->second.writes.empty() && !disk->second.shareable) continue;
    findings.push_back({"vms." + name + ".disk_sizes", notice::config_disk_size_target(target)});
  }
}

}  // namespace

std::vector<Finding> check_domains(const VmDeclarations& vms,
                                   const std::map<std::string, ResolvedVm>& resolved) {
  std::vector<Finding> findings;
  check_disk_users(vms, findings);
  check_rivals(vms, resolved, findings);
  for (const auto& [name, vm] : vms) {
    check_disk_sizes(name, vm, findings);
    warn_about_domain(name, vm.domain, resolved.at(name), findings);
  }
  return findings;
}

}  // namespace clusterd
