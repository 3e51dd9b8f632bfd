// The buttons of the actions, and the page that asks for a confirmation. They are the same for all
// users; assets/actions.js shows what the user's role permits.
#pragma once

#include "clusterd/web/actions.h"
#include "clusterd/web/page.h"
#include "clusterd/web/view.h"

namespace clusterd::web {

// Adds `buttons` to the VM, snapshots, node, plans and tasks in the variables of a page.
void add_buttons(Json& view);

// Gives every `advice` in the variables of the page at `path` the `link` or the `button` that
// replaces its command, if there is one. There is no button without `with_actions`.
void link_advice(Json& view, const std::string& path, bool with_actions);

// These return the variables of assets/confirm.html and assets/confirm-vms.html, or null if there
// is nothing to confirm. `given` is the query of the page's URL.
[[nodiscard]] Json confirmation_view(const ActionTarget& target, const Arguments& given,
                                     const Json& status, const Query& query);
[[nodiscard]] Json selection_view(const Arguments& given, const Json& status);

}  // namespace clusterd::web
