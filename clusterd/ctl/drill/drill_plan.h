// Chooses what a drill tests, and decides whether it may fence a node. Nothing here does I/O.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "clusterd/model/api/report.h"
#include "clusterd/model/api/storage_report.h"
#include "clusterd/model/drill.h"

namespace clusterd::ctl::drill {

struct DrillPlan {
  std::vector<std::string> nodes;    // online and able to run VMs; the drill's own node is first
  std::vector<std::string> skipped;  // the nodes that would be among them if they were online
  std::vector<std::string> without_copy;  // likewise, if they had a copy of the canary's mirror
  std::set<std::string> quarantined;      // where a VM restarts only if it fits nowhere else
  std::string storage;
  std::string lun;  // empty unless the storage consists of LUNs
  std::vector<DeclaredNetwork> networks;
  std::string repository;        // empty if none is declared
  bool fault_tolerance = false;  // also test a takeover
};

// Fills in what `setup` leaves open: all nodes, the storage and the repository that most VMs use,
// and the bridges of the VMs that may run on every node. A takeover is tested if the storage is a
// directory, and the nodes have a fault-tolerant VM and its secondary. `self` is the node of this
// host. Returns the rejection if an object is unknown or unsuitable. A LUN is erased, so it is
// never a default, and neither a VM nor one of the recorded `volumes` may have it.
[[nodiscard]] std::variant<DrillPlan, Notice> plan_drill(const Configuration& config,
                                                         const StatusReport& status,
                                                         const std::vector<VolumeReport>& volumes,
                                                         const DrillSetup& setup,
                                                         const std::string& self);

// Returns a name such as "br0" or "br0.12".
[[nodiscard]] std::string network_name(const DeclaredNetwork& network);

// The devices of one fencing level. An empty list stands for the watchdog.
using FenceMethod = std::vector<std::string>;

// Returns the levels that have the devices in `by`, and then the watchdog if `by` has "watchdog".
// If it is empty, returns the first level and the watchdog. Rejects any other name.
[[nodiscard]] std::variant<std::vector<FenceMethod>, Notice> fence_methods(
    const std::string& node, const NodeDeclaration& declaration, const std::set<std::string>& by);

struct FenceRisk {
  std::set<std::string> unidentified;  // the devices that may power off another node
  bool spends_reserve = false;         // the operator accepts an insufficient reserve
};

// Returns why the outage of a node would endanger VMs other than `canary`. `reserve` is the
// forecast for the cluster without that node.
[[nodiscard]] std::optional<Notice> reserve_obstacle(const StatusReport& status,
                                                     const std::optional<ReserveReport>& reserve,
                                                     const FenceRisk& risk,
                                                     const std::string& canary);

}  // namespace clusterd::ctl::drill
