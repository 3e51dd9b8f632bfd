// Translates a declared change into the calls that make it in a running domain.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "clusterd/base/result.h"
#include "clusterd/model/vm/reconfiguration.h"

namespace clusterd::domain {

struct LiveStep {
  // The host may have enlarged the storage of a raw disk, which a resize would then truncate.
  enum class Kind : std::uint8_t { attach, detach, update, set_vcpus, grow_disk, grow_raw_disk };
  Kind kind = Kind::attach;
  std::string subject{};     // the XML of a device, or the target of a disk that grows
  std::uint64_t amount = 0;  // vCPUs, or the minimum size in bytes
};

// Returns the steps, in order, that make the change `key` in the domain with the migratable XML
// `live`. New devices come from the XML `declared`. There are no steps if `live` shows the change.
// Fails if the device is neither as before nor as after the change, if an XML is malformed, or if
// the added memory modules do not allow the smaller size.
[[nodiscard]] Result<std::vector<LiveStep>> live_steps(const std::string& live,
                                                       const std::string& declared,
                                                       const std::string& key,
                                                       const DeclaredChange& change);

}  // namespace clusterd::domain
