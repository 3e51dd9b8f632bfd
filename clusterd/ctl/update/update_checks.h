// Decides whether a node may be taken out of service, and whether it is ready again. The input is
// the JSON of `status` and `what-if`, because an update may install a release with another binary
// protocol. All functions throw Json::exception if a document has another shape.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl::update {

// Returns the element of `list` that has this name, or nullptr.
[[nodiscard]] const Json* find_named(const Json& list, const std::string& name);

// Returns whether the node is up and in maintenance mode.
[[nodiscard]] bool is_drained(const Json& status, const std::string& node);

// Returns whether the node's release has `clusterctl node test`.
[[nodiscard]] bool has_test_guest(const Json& status, const std::string& node);

struct Outage {
  std::string node;
  std::set<std::string> members;  // the nodes that must be up
  bool may_reboot = true;
  bool force = false;  // as for `node drain`
};

// Returns the reasons against the outage. `forecast` is that for a drain of the node.
[[nodiscard]] std::vector<Notice> outage_obstacles(const Json& status, const Json& forecast,
                                                   const Outage& outage);
// Returns each of those as the reason why the node cannot be updated.
[[nodiscard]] std::vector<Notice> outage_blockers(const Json& status, const Json& forecast,
                                                  const Outage& outage);

// Returns an identifier for each fault that the node has, such as an unreachable fence device.
[[nodiscard]] std::set<std::string> known_faults(const Json& status, const std::string& node);

// Returns why the node is not ready, apart from the faults in `known`. Some faults are found only
// after the node is undrained, because a drained node arms no watchdog and is not checked for VMs.
[[nodiscard]] std::vector<Notice> readiness_problems(const Json& status, const std::string& node,
                                                     const std::set<std::string>& known);

}  // namespace clusterd::ctl::update
