// A VM that left the cluster by an external migration, one that clusterd did not start, may run on
// a host that the cluster cannot query. It is held: no node starts it until an operator releases
// it (protocol R30). The same applies to a VM that was saved to a file, or that may run in another
// cluster.
#pragma once

#include <cstdint>

#include "clusterd/base/fields.h"
#include "clusterd/base/time.h"
#include "clusterd/model/ids.h"

namespace clusterd {

// What a node knows about an external migration of a domain away from that node.
enum class ExternalMigration : std::uint8_t {
  none,
  in_progress,  // the domain is still on the node
  departed,     // its last run on the node ended during such a migration, or by a save
};
constexpr ExternalMigration enum_last(ExternalMigration) {
  return ExternalMigration::departed;
}

enum class HoldCause : std::uint8_t {
  migrated,     // the node reported that the domain left
  source_lost,  // the node was confirmed dead during the migration, which may have completed
  restored,     // it was restored from a repository, and the original may still run
  left_plan,    // it is in no recovery plan any more, and the other site may run it (D1)
  saved,        // `virsh save` has ended it, and the saved copy can resume; from feature level 4
};
constexpr HoldCause enum_last(HoldCause) {
  return HoldCause::saved;
}

// Returns the stable code of `cause` in JSON and in metrics (docs/reference/api.md).
[[nodiscard]] constexpr const char* code_of(HoldCause cause) {
  if (cause == HoldCause::restored) return "restored";
  if (cause == HoldCause::left_plan) return "left_plan";
  if (cause == HoldCause::saved) return "saved";
  return cause == HoldCause::migrated ? "migrated" : "source_lost";
}

// Returns whether the VM may be running on any host, and with the disks that it has here.
[[nodiscard]] constexpr bool follows_migration(HoldCause cause) {
  return cause == HoldCause::migrated || cause == HoldCause::source_lost ||
         cause == HoldCause::saved;
}

struct Hold {
  HoldCause cause = HoldCause::migrated;
  NodeId source;  // the node that the VM left, or that received the restore request; 0: none
  ClusterTime since;

  CLUSTERD_FIELDS(s.cause, s.source, s.since);
  friend bool operator==(const Hold&, const Hold&) = default;
};

enum class DepartureAction : std::uint8_t {
  forget,  // removes the hook's record in the background, before any later query of the VM
  // These two take effect at once. While the permit exists, the hook lets `virsh restore` resume
  // the VM on this node. It ends with the daemon.
  permit_resume,
  revoke_resume,
};
constexpr DepartureAction enum_last(DepartureAction) {
  return DepartureAction::revoke_resume;
}

// Changes what the libvirt hook knows about a VM that has left this node. There is no reply, and a
// failure is logged.
struct UpdateDeparture {
  VmId vm;
  DepartureAction action = DepartureAction::forget;

  CLUSTERD_FIELDS(s.vm, s.action);
};

}  // namespace clusterd
