// A VM that left the cluster by an external migration, one that clusterd did not start, may run on
// a host that the cluster cannot query. It is held: no node starts it until an operator releases
// it (protocol R30). The same applies to a VM that may run in another cluster.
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
  departed,     // the last run of the domain on the node ended during such a migration
};
constexpr ExternalMigration enum_last(ExternalMigration) {
  return ExternalMigration::departed;
}

enum class HoldCause : std::uint8_t {
  migrated,     // the node reported that the domain left
  source_lost,  // the node was confirmed dead during the migration, which may have completed
  restored,     // it was restored from a repository, and the original may still run
  left_plan,    // it is in no recovery plan any more, and the other site may run it (D1)
};
constexpr HoldCause enum_last(HoldCause) {
  return HoldCause::left_plan;
}

// Returns the stable code of `cause` in JSON and in metrics (docs/reference/api.md).
[[nodiscard]] constexpr const char* code_of(HoldCause cause) {
  if (cause == HoldCause::restored) return "restored";
  if (cause == HoldCause::left_plan) return "left_plan";
  return cause == HoldCause::migrated ? "migrated" : "source_lost";
}

// Returns whether the VM may be running on any host, and with the disks that it has here.
[[nodiscard]] constexpr bool follows_migration(HoldCause cause) {
  return cause == HoldCause::migrated || cause == HoldCause::source_lost;
}

struct Hold {
  HoldCause cause = HoldCause::migrated;
  NodeId source;  // the node that the VM left, or that received the restore request; 0: none
  ClusterTime since;

  CLUSTERD_FIELDS(s.cause, s.source, s.since);
  friend bool operator==(const Hold&, const Hold&) = default;
};

}  // namespace clusterd
