// What the buttons, the links of advice, the confirmations and the selection have in common: which
// actions are worth offering, and the bodies with which they are checked.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "clusterd/web/action_checks.h"
#include "clusterd/web/view.h"

namespace clusterd::web {

// An action is useful if it would change something in the present state of its subject. Whether it
// is possible is for the daemon to decide, which also accepts a command whose goal is reached.
struct Offer {
  std::string_view verb;  // the last part of its path
  bool is_useful = false;
  Parameters body{};
};

// Returns the actions on a VM, in the order of their buttons.
[[nodiscard]] std::vector<Offer> vm_offers(const StatusReport& status, const VmReport& vm);

// Returns the action at a path below the root of the API, such as "/vms/web1/start". It must exist.
[[nodiscard]] ActionTarget action_at(const std::string& path);

// Returns the variables of one button. `query` is passed to the page of its confirmation.
[[nodiscard]] Json button_view(const ActionTarget& target, const std::string& path,
                               const std::string& query, const ActionChecks::Result& result);

// Returns the name that clusterctl would choose.
[[nodiscard]] std::string new_snapshot_name(ClusterTime now);

[[nodiscard]] Parameters snapshot_body(const std::string& name);
[[nodiscard]] Parameters acknowledgement_body(const std::string& fingerprint);
[[nodiscard]] Parameters restore_body();
[[nodiscard]] Parameters failover_body(const std::string& peer);

}  // namespace clusterd::web
