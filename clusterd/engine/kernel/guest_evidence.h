// Decides from the replicated state whether a guest has come up.
//
// A check is expected after every boot if it is `required` or has ever passed for the VM. So is a
// guest agent that has ever replied, even without a declared check.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "clusterd/model/state.h"

namespace clusterd {

enum class GuestEvidence : std::uint8_t {
  unchecked,  // it has no declared check, and no agent is expected
  awaited,    // it does not run, or one of these has not passed since it booted
  answered,
};

[[nodiscard]] GuestEvidence guest_evidence(const ClusterState& state, const VmState& vm);

// Identifies what a probe tests, so that a proof survives a change of its timing, but not one of
// its target. The value is stored, and must be the same in every release.
[[nodiscard]] Digest probe_digest(const HealthPolicy& policy, const Probe& probe);

// The checks that have not passed since the guest booted, named as in GuestChecked.
struct MissingChecks {
  std::vector<std::string> expected;
  std::vector<std::string> unproven;  // declared, but not expected
};
[[nodiscard]] MissingChecks missing_checks(const ClusterState& state, const VmState& vm);

// Returns when the `boot_grace` of a guest that should run and lacks an expected check ends, or has
// ended. Returns nullopt for any other guest.
[[nodiscard]] std::optional<ClusterTime> boot_deadline(const ClusterState& state,
                                                       const VmState& vm);

// Returns whether the guest has been restarted as often as its policy allows without coming up. It
// then keeps running, so that an administrator can repair it.
[[nodiscard]] bool has_exhausted_restarts(const ClusterState& state, const VmState& vm);

}  // namespace clusterd
