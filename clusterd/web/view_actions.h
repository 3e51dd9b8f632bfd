// The buttons of the actions, and the page that asks for a confirmation. A page has only the
// actions that the daemon would accept. If it does not know its reader, it has those of an
// administrator, and assets/page.css hides the ones that need more than the role of the login.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "clusterd/model/config/roles.h"
#include "clusterd/web/action_checks.h"
#include "clusterd/web/actions.h"
#include "clusterd/web/view.h"

namespace clusterd::web {

// A forecast for more VMs would take too long, and would not be read.
inline constexpr std::size_t kMaxSelectedVms = 100;

// Adds `buttons` to the VM, snapshots, node, plans and tasks in the variables of a page, and the
// selection to the table of VMs. `bindings` are those of the reader, or empty if that is unknown.
void add_buttons(Json& view, const StatusReport& status, const std::vector<RoleBinding>& bindings,
                 ActionChecks& checks);

// Gives every `advice` in the variables of the page at `path` the `link` or the `button` that
// replaces its command, if there is one, and removes the impossible actions on alarms. `checks` is
// null if the page has no actions.
void link_advice(Json& view, const std::string& path, ActionChecks* checks);

// These return the variables of assets/confirm.html and assets/confirm-vms.html, or null if there
// is nothing to confirm, or the selection is too large. `given` is the query of the page's URL.
[[nodiscard]] Json confirmation_view(const ActionTarget& target, const Arguments& given,
                                     ReportReader& reader, ActionChecks& checks);
[[nodiscard]] Json selection_view(const Arguments& given, ReportReader& reader,
                                  ActionChecks& checks);

}  // namespace clusterd::web
