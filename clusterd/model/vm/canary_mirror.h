// The mirror of a drill's canary. Unlike any other, it is deleted with its logical volumes.
#pragma once

#include <string>
#include <string_view>

#include "clusterd/model/ids.h"

namespace clusterd {

inline constexpr std::string_view kCanaryMirrorPrefix = "drill-";

// Returns the name of the mirror of this canary. It has the whole UUID, so that no other mirror has
// such a name by accident.
[[nodiscard]] inline std::string canary_mirror(const VmId& canary) {
  return std::string(kCanaryMirrorPrefix) + canary.str();
}

// Returns whether canary_mirror() returns this name for some canary.
[[nodiscard]] inline bool is_canary_mirror(const std::string& name) {
  if (!name.starts_with(kCanaryMirrorPrefix)) return false;
  const auto uuid = Uuid::parse(name.substr(kCanaryMirrorPrefix.size()));
  return uuid && name == canary_mirror(VmId{*uuid});
}

}  // namespace clusterd
