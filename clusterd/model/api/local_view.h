// The facts about one daemon that are not replicated, for `status` and the metrics.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "clusterd/base/flat_map.h"
#include "clusterd/base/notice.h"
#include "clusterd/base/time.h"
#include "clusterd/model/data/replication.h"
#include "clusterd/model/ids.h"
#include "clusterd/model/placement/load.h"
#include "clusterd/model/placement/migration.h"
#include "clusterd/model/vm/guest_details.h"

namespace clusterd {

struct LocalView {
  bool in_view = false;  // Corosync has delivered a membership
  bool quorate = false;
  bool active = false;  // a view is installed, and this node is a synced member of it
  bool coordinator = false;
  bool hypervisor_up = false;
  std::optional<Notice> waiting;        // why this node cannot take part in the cluster yet
  std::map<VmId, CopyProgress> copies;  // the latest progress of each live migration
  Duration detection{0};       // the time that Corosync needs to detect a dead node; 0 if unknown
  std::vector<Notice> alarms;  // about this daemon only, such as a port that it cannot bind
  FlatSet<NodeId> group = {};  // the nodes whose daemon is in the Corosync process group
  // The latest reports of the senders and receiving nodes of this site. A VM without one is
  // unknown.
  std::map<VmId, VmReplication> replication = {};
  NodeId node = {};                              // this one
  std::shared_ptr<const LoadSamples> load = {};  // may be null
  bool ring_stalled = false;         // Corosync has not delivered recently; `active` is then false
  FlatSet<NodeId> unconfirmed = {};  // members of `group` that do not confirm delivery
  SharedGuests guests = {};
};

}  // namespace clusterd
