// The names of a renamed VM in libvirt and in the history (protocol rule V17).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

// Returns the name of the VM's domain in its current or last run. libvirt cannot rename an active
// domain, so it differs from the VM's name until the next start. A job on the disks of a stopped VM
// prepares that start.
[[nodiscard]] const std::string& domain_name_of(const VmState& vm);

// The events from `first` up to, but not including, `end`, by their sequence numbers.
struct NameSpan {
  std::string name;
  std::uint64_t first = 0;
  std::uint64_t end = 0;

  friend bool operator==(const NameSpan&, const NameSpan&) = default;
};

// Returns the names under which the events before `end` of the VM `name` may have been archived.
// The spans can overlap, because a node that catches up archives old events under the newest name.
[[nodiscard]] std::vector<NameSpan> archived_names(const ClusterState& state,
                                                   const std::string& name, std::uint64_t end);

}  // namespace clusterd
