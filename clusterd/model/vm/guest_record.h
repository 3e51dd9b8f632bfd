// What the cluster remembers about a guest across its boots and its nodes.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>

#include "clusterd/base/digest.h"
#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// Below this feature level, a GuestRecord stays empty.
inline constexpr std::uint32_t kGuestRecordLevel = 4;

// What a guest has shown to work, and is therefore expected after every boot.
struct GuestProof {
  bool agent = false;       // the guest agent has replied
  std::set<Digest> probes;  // the declared probes that have passed, by probe_digest()

  CLUSTERD_FIELDS(s.agent, s.probes);
  friend bool operator==(const GuestProof&, const GuestProof&) = default;
};

// The period in which a guest lacks an expected check. It spans the restarts that the cluster makes
// by itself, so that they do not clear its alarm.
struct PendingBoot {
  ClusterTime since;
  std::uint32_t restarts = 0;  // made because of `on_unhealthy`
  NodeId saved_on;             // the node that has `diagnostics`
  std::string diagnostics;     // the name of the last set with a screenshot; empty: none

  CLUSTERD_FIELDS(s.since, s.restarts, s.saved_on, s.diagnostics);
  friend bool operator==(const PendingBoot&, const PendingBoot&) = default;
};

struct GuestRecord {
  GuestProof proven;
  std::uint32_t resets = 0;  // how often `vm reset-health` has cleared `proven`
  // The guest has no declared checks, has rebooted within its QEMU process, and its agent has not
  // replied since. Declared checks show a reboot in ObservedState::passed_checks.
  bool rebooted = false;
  std::optional<PendingBoot> boot;

  CLUSTERD_FIELDS(s.proven, s.resets, s.rebooted, s.boot);
  friend bool operator==(const GuestRecord&, const GuestRecord&) = default;
};

// Log entry: what the node of a guest adds to its record.
struct ReportGuest {
  VmId vm;
  std::uint32_t resets = 0;  // GuestRecord::resets when the checks began
  GuestProof proven;         // is added to the record
  bool rebooted = false;
  std::string diagnostics;  // saved because the boot is overdue; empty: none

  CLUSTERD_FIELDS(s.vm, s.resets, s.proven, s.rebooted, s.diagnostics);
};

}  // namespace clusterd
