// The CPU features of hosts and of running guests (docs/design/placement.md#cpus).
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>

#include "clusterd/base/fields.h"
#include "clusterd/base/id_set.h"
#include "clusterd/base/strong_id.h"
#include "clusterd/model/config/declarations.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// A host has up to 250 features. The state therefore stores each name once, and a bitmap for each
// node and VM. The ids count up from 0, and are never reused.
using CpuFeatureId = StrongId<struct CpuFeatureTag, std::uint32_t>;
using CpuFeatureIds = std::map<std::string, CpuFeatureId>;  // by libvirt's name
using CpuFeatureSet = IdSet<CpuFeatureId>;
inline constexpr std::size_t kCpuFeatureLimit = 2048;  // libvirt 12.9 knows 400

// The CPU of a VM's current or last run, which a later declaration does not change.
struct RunningCpu {
  CpuMode mode = CpuMode::none;
  NodeId node;             // whose features the guest has received
  CpuFeatureSet features;  // empty if unknown, or if the CPU is not derived from the host's

  CLUSTERD_FIELDS(s.mode, s.node, s.features);
  friend bool operator==(const RunningCpu&, const RunningCpu&) = default;
};

}  // namespace clusterd
