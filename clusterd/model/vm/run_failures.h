// The evidence that a node cannot run VMs, although it has passed its readiness checks.
#pragma once

#include <cstddef>
#include <cstdint>

#include "clusterd/base/display_text.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/flat_map.h"
#include "clusterd/model/ids.h"

namespace clusterd {

inline constexpr std::uint32_t kRunFailuresLevel = 4;  // the feature level that records them
inline constexpr std::size_t kMaxRunFailures = 8;      // VMs for each node
inline constexpr std::size_t kRunFailureDetail = 260;  // bytes

// The failures of one node to start or to receive one VM.
struct RunFailure {
  std::uint32_t count = 0;
  bool failed_to_start = false;  // otherwise only transfers have failed, possibly at their source
  bool ran_elsewhere = false;    // another node has then taken the VM at the first attempt

  CLUSTERD_FIELDS(s.count, s.failed_to_start, s.ran_elsewhere);
  friend bool operator==(const RunFailure&, const RunFailure&) = default;
};

// What has failed on a node since it last started or received a VM, or ran a test guest.
struct RunFailures {
  FlatMap<VmId, RunFailure> vms;
  bool test_failed = false;  // `clusterctl node test`
  DisplayText detail{};      // of the latest failure; may be empty

  [[nodiscard]] bool empty() const { return vms.empty() && !test_failed; }

  CLUSTERD_FIELDS(s.vms, s.test_failed, s.detail);
  friend bool operator==(const RunFailures&, const RunFailures&) = default;
};

}  // namespace clusterd
