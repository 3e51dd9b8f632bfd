// Decides whether a principal may send a request, for every front end
// (docs/design/access.md#roles-and-credentials).
#pragma once

#include <optional>

#include "clusterd/model/api/permission.h"
#include "clusterd/model/message.h"
#include "clusterd/model/state.h"

namespace clusterd {

// Returns nullopt if `principal` may send `request`, and notice::access_denied otherwise. If an
// operator names a VM or a task that does not exist, it returns the usual notice for that. Only for
// an operator's request does the result depend on `state`; otherwise it is that of check_role().
[[nodiscard]] std::optional<Notice> authorize(const ClusterState& state, const Principal& principal,
                                              const ControlRequest& request);

// Returns the rejection of a log entry with `authorized_for` if the facts on which authorize() has
// relied have changed. Returns nullopt for every other entry.
[[nodiscard]] std::optional<Notice> check_still_authorized(const ClusterState& state,
                                                           const Body& body);

}  // namespace clusterd
