// Queries on the declared OCF resources, and their validation (protocol rule R35).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "clusterd/model/config/check.h"
#include "clusterd/model/config/declarations.h"

namespace clusterd {

inline constexpr std::string_view kOcfRoot = "/usr/lib/ocf";

struct OcfAgent {
  std::string provider;
  std::string type;

  // Returns the agent's program below `root`.
  [[nodiscard]] std::string path(std::string_view root = kOcfRoot) const;
};

// Parses "ocf:PROVIDER:TYPE". Returns nullopt for other text, including any that could name a file
// outside the provider's directory.
[[nodiscard]] std::optional<OcfAgent> parse_ocf_agent(std::string_view name);

// Returns the names of the VM's resources, in start order. The result points into the arguments.
[[nodiscard]] const std::vector<std::string>& resources_of(const Configuration& config,
                                                           const VmDeclaration& vm);

// Returns whether one of the named resources is declared as exclusive.
[[nodiscard]] bool has_exclusive(const Configuration& config,
                                 const std::vector<std::string>& names);

enum class PathActivation : std::uint8_t { no, maybe, yes };

// Returns whether one of the VM's resources provides the file or device `path`, which is then
// expected to be missing on other nodes. An agent that clusterd does not know may provide any path.
[[nodiscard]] PathActivation path_activation(const Configuration& config, const VmDeclaration& vm,
                                             std::string_view path);

// Returns pairs of VM names that connect all VMs which share an exclusive resource. Each pair
// counts as an affinity.
[[nodiscard]] std::vector<std::pair<std::string, std::string>> resource_partners(
    const Configuration& config);

// Returns whether both declarations refer to the same storage and the same rules for it.
[[nodiscard]] bool is_same_resource(const OcfResource& a, const OcfResource& b);

// Returns the errors in the `resources` section, and in the lists of VMs and profiles.
[[nodiscard]] std::vector<Finding> check_resources(const Configuration& config);

}  // namespace clusterd
