// The conditions under which automatic balancing (engine/placement/balance) may migrate a VM.
// `apply` checks them again, so they contain no heuristics (R27).
#pragma once

#include <optional>

#include "clusterd/base/notice.h"
#include "clusterd/model/state.h"

namespace clusterd {

struct BalanceBlocker {
  std::optional<Notice> reason;     // absent if balancing may run
  std::optional<ClusterTime> next;  // when the blocker expires, if time alone ends it
};

// Returns why balancing may not migrate any VM now.
[[nodiscard]] BalanceBlocker balance_blocker(const ClusterState& state, ClusterTime now);
// Returns why balancing may not migrate this VM now, or nullopt if it may.
[[nodiscard]] std::optional<Notice> vm_balance_blocker(const ClusterState& state, const VmState& vm,
                                                       ClusterTime now);

// After balancing or an operator has migrated a VM, balancing leaves it in place for this many
// stabilization windows (its cooldown).
inline constexpr int kCooldownWindows = 36;
// Returns the end of the cooldown for a VM that is migrated at state.time.
[[nodiscard]] ClusterTime cooldown_end(const ClusterState& state);

}  // namespace clusterd
