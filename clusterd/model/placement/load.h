// The measured load of VMs and hosts. It is never logged or stored, and only balancing and the
// reports use it (docs/design/placement.md#balancing).
#pragma once

#include <cstdint>
#include <map>

#include "clusterd/base/fields.h"
#include "clusterd/base/flat_map.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// The interval between two samples, unless SetLoadInterval has shortened it.
inline constexpr Duration kLoadInterval{30000};
inline constexpr std::uint32_t kWholeShare = 1'000'000;

struct MeasuredUse {
  std::uint32_t cpu = 0;     // thousandths of a processor
  std::uint32_t memory = 0;  // resident MiB

  CLUSTERD_FIELDS(s.cpu, s.memory);
  friend bool operator==(const MeasuredUse&, const MeasuredUse&) = default;
};

// Fractions, in millionths.
struct LoadShares {
  std::uint32_t cpu = 0;
  std::uint32_t memory = 0;

  CLUSTERD_FIELDS(s.cpu, s.memory);
  friend bool operator==(const LoadShares&, const LoadShares&) = default;
};

// Event: the counters of this host and of its active domains. Only the differences between the
// times of two samples have a meaning.
struct LoadSampled {
  struct Domain {
    Duration cpu{0};
    std::uint32_t memory = 0;  // resident MiB; 0 if it could not be read

    CLUSTERD_FIELDS(s.cpu, s.memory);
  };
  Duration at{0};
  // How long at least one task has waited for a processor, or for memory. Both stay 0 if the
  // kernel has no pressure stall information.
  Duration cpu_stall{0};
  Duration memory_stall{0};
  std::map<VmId, Domain> domains;

  CLUSTERD_FIELDS(s.at, s.cpu_stall, s.memory_stall, s.domains);
};

// Effect: changes the interval between two LoadSampled events.
struct SetLoadInterval {
  Duration interval{0};

  CLUSTERD_FIELDS(s.interval);
};

// Message, not logged: the smoothed load of the sender.
struct ShareLoad {
  LoadShares pressure;     // of the time in which a task has waited
  MeasuredUse undeclared;  // of all domains that are not in the configuration
  // Includes the VMs that have just left, so that their new nodes can continue from these values.
  FlatMap<VmId, MeasuredUse> vms;

  CLUSTERD_FIELDS(s.pressure, s.undeclared, s.vms);
};

struct ReceivedLoad {
  ShareLoad load;
  ClusterTime expires;

  CLUSTERD_FIELDS(s.load, s.expires);
};

// The last message of each node.
using LoadSamples = std::map<NodeId, ReceivedLoad>;

}  // namespace clusterd
