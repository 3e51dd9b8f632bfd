#include "clusterd/ctl/config/config_audit.h"

#include <netdb.h>

#include <array>

#include "clusterd/base/ip_address.h"
#include "clusterd/notices/ctl.h"
#include "clusterd/os/trusted_path.h"
#include "fencing/agent/agent_call.h"

namespace clusterd::ctl {
namespace {

constexpr uid_t kRoot = 0;

std::set<std::string> resolve_host(const std::string& host) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* list = nullptr;
  if (::getaddrinfo(host.c_str(), nullptr, &hints, &list) != 0) return {};
  std::set<std::string> addresses;
  for (const addrinfo* entry = list; entry != nullptr; entry = entry->ai_next) {
    std::array<char, NI_MAXHOST> text{};
    const int error = ::getnameinfo(entry->ai_addr, entry->ai_addrlen, text.data(), text.size(),
                                    nullptr, 0, NI_NUMERICHOST);
    const auto address = error == 0 ? IpAddress::parse(text.data()) : std::nullopt;
    if (address) addresses.insert(address->str());
  }
  ::freeaddrinfo(list);
  return addresses;
}

}  // namespace

std::vector<SharedTarget> resolve_shared_targets(const Configuration& config) {
  ResolvedHosts resolved;
  for (const auto& [name, device] : config.fence_devices) {
    const std::string host = fence_host(device);
    if (!host.empty() && !resolved.contains(host)) resolved[host] = resolve_host(host);
  }
  return shared_power_targets(config, resolved);
}

std::vector<Notice> find_untrusted_programs(const Configuration& config,
                                            const std::string& notify) {
  std::vector<Notice> found;
  const auto check_probes = [&](const std::string& owner, const VmPolicy& policy) {
    if (!policy.health) return;
    for (const Probe& probe : policy.health->probes) {
      if (probe.kind != ProbeKind::script) continue;
      if (const auto path = check_command(probe.command, kRoot)) {
        found.push_back(notice::doctor_probe_untrusted(probe.name, owner, path->message()));
      }
    }
  };
  for (const auto& [name, profile] : config.profiles) check_probes("profiles." + name, profile);
  for (const auto& [name, vm] : config.vms) check_probes("vms." + name, vm.policy);
  for (const auto& [name, device] : config.fence_devices) {
    if (const auto path = agent::check_device_files(device, agent::agent_search_path(""), kRoot)) {
      found.push_back(notice::doctor_fence_agent_untrusted(name, path->message()));
    }
  }
  if (const auto path = notify.empty() ? std::nullopt : check_command({notify}, kRoot)) {
    found.push_back(notice::doctor_notify_untrusted(path->message()));
  }
  return found;
}

}  // namespace clusterd::ctl
