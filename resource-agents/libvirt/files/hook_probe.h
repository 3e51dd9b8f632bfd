// The probe that shows whether libvirt calls the hook: a domain that the hook always rejects
// (docs/design/vms.md#checks-of-libvirt). It needs no libvirt library, because the hook and
// clusterctl use it too.
#pragma once

#include <fmt/core.h>

#include <functional>
#include <string>

#include "clusterd/base/result.h"

namespace clusterd::libvirt {

inline constexpr const char* kHookPath = "/etc/libvirt/hooks/qemu.d/clusterd";
inline constexpr const char* kProbeNamePrefix = "clusterd-hook-probe-";
// Probes are helper domains (helper_domains.h). The last digit of the UUID is the Prober.
inline constexpr const char* kProbeUuidPrefix = "636c7573-7465-7264-0000-00000000000";
inline constexpr const char* kProbeRejection = "clusterd: the hook works; this error is expected";

// Each has one domain name, because libvirt keeps a log file for every name.
enum class Prober : char { daemon = '1', doctor = '2' };

// Succeeds if libvirt runs the hook before a start, and obeys it. `create` must try to create a
// domain from the XML, and return libvirt's error message. QEMU never starts: the disk is missing.
[[nodiscard]] inline Status probe_hook(
    Prober prober, const std::function<std::string(const std::string& xml)>& create) {
  std::string first;
  for (const char* type : {"qemu", "kvm"}) {  // a host may support only one of them
    const std::string error = create(fmt::format(
        "<domain type='{0}'><name>{1}{3}</name><uuid>{2}{3}</uuid><memory unit='MiB'>16</memory>"
        "<os><type>hvm</type></os><devices><disk type='file'><target dev='vda' bus='virtio'/>"
        "<source file='/proc/clusterd-hook-was-not-called'/></disk></devices></domain>",
        type, kProbeNamePrefix, kProbeUuidPrefix, static_cast<char>(prober)));
    if (error.find(kProbeRejection) != std::string::npos) return ok_status();
    // libvirt runs all hooks in the order of their names, and reports only the last failure.
    if (const auto at = error.find("/etc/libvirt/hooks/qemu.d/"); at != std::string::npos) {
      if (error.substr(at, error.find_first_of(" :'", at) - at) > kHookPath) return ok_status();
    }
    if (first.empty()) first = error;
  }
  return Error{
      "a test start did not reach the libvirt hook, so manual starts of cluster VMs may not be "
      "blocked; reload libvirtd or virtqemud. The start ended with: " +
      first};
}

}  // namespace clusterd::libvirt
