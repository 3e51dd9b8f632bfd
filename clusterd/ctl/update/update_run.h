// Carries out an update, one node after the other.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/ctl/update/update_checks.h"
#include "clusterd/ctl/update/update_host.h"

namespace clusterd::ctl::update {

struct UpdatePlan {
  UpdateRequest request;
  std::vector<UpdateHost> hosts;  // in the order of their update, including the finished ones
  std::set<std::string> members;  // the nodes that were up at the beginning, and must stay up
};

// The status, and the forecast for the drain of one node.
struct Outlook {
  Json status;
  Json forecast;
  std::vector<Notice> blockers;  // why the node cannot be updated now
};

// Queries the daemon of command_host(). Fails if that is unreachable.
[[nodiscard]] Result<Outlook> query_outlook(const UpdatePlan& plan, const UpdateHost& host);

// Returns the keys that the JSON of the result has in addition to the usual ones.
[[nodiscard]] Json update_details(const UpdatePlan& plan);

// Stores the records of the unfinished hosts, and continues each from its phase until a step fails
// or this host reboots. Prints the result, and returns the exit code. `leases` must hold all
// members that have `ssh`.
[[nodiscard]] int run_update_plan(const Options& options, UpdatePlan plan, HostLeases& leases);

// Returns the VMs that the forecast of a drain stops or restarts.
[[nodiscard]] std::set<std::string> stopped_vms(const Json& forecast);

}  // namespace clusterd::ctl::update
