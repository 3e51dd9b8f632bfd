// Checks for `clusterctl doctor` that only the nodes can connect to libvirt's TLS port. The filter
// is loaded by etc/setup/libvirt-filter.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "clusterd/base/result.h"

namespace clusterd::host {

inline constexpr const char* kLibvirtClientsFile = "/etc/clusterd/libvirt-clients";

// Returns whether virtqemud runs the VMs of this host and virtproxyd serves the TLS port, instead
// of libvirtd doing both. As in libvirt's clients, the presence of a socket below `run` decides.
[[nodiscard]] bool has_modular_libvirt(const std::string& run = "/run");

// Returns whether a process or a socket unit of this host listens on libvirt's TLS port.
[[nodiscard]] bool is_libvirt_port_open();

// Returns the names of the nodes that the kernel's filter admits to the port, or nullopt if the
// filter is absent or incomplete. Fails if nft does, which needs root.
[[nodiscard]] Result<std::optional<std::set<std::string>>> read_admitted_nodes();

// Returns the key in libvirtd.conf whose value lets the connections that the filter admits use up a
// limit that also applies to clusterd, or nullopt.
[[nodiscard]] std::optional<std::string> shared_client_limit(
    const std::string& settings = "/etc/libvirt/libvirtd.conf");

}  // namespace clusterd::host
