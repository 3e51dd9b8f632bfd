// Chooses the CPU of a new VM that declares none (docs/design/placement.md#cpus).
#pragma once

#include <set>
#include <span>
#include <string>

namespace clusterd {

struct HostCpu {
  std::string vendor;
  std::set<std::string> models;    // the usable ones
  std::set<std::string> features;  // empty if unknown, or if the host emulates its guests
};

struct DefaultCpu {
  std::string model = "Nehalem";
  std::set<std::string> features{};  // as in the key `cpu_features`

  friend bool operator==(const DefaultCpu&, const DefaultCpu&) = default;
};

// Returns a CPU that all hosts provide, at the level x86-64-v3 if they allow it, and with the
// mitigations that they share. Hosts with unknown models or features do not restrict those.
[[nodiscard]] DefaultCpu default_cpu(std::span<const HostCpu> hosts);

// Returns the model for hardware version 1, which ignores the vendor and has no features.
[[nodiscard]] std::string first_default_cpu(std::span<const HostCpu> hosts);

}  // namespace clusterd
