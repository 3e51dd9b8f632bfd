// The buttons of the actions, and the page that asks for a confirmation. They are the same for all
// users; assets/actions.js shows what the user's role permits.
#pragma once

#include "clusterd/web/actions.h"
#include "clusterd/web/page.h"
#include "clusterd/web/view.h"

namespace clusterd::web {

// Adds `buttons` to the VM, node, plans and tasks in the variables of a page.
void add_buttons(Json& view);

// Returns the variables of assets/confirm.html, or null if there is nothing to confirm.
[[nodiscard]] Json confirmation_view(const ActionTarget& target, const Json& status,
                                     const Query& query);

}  // namespace clusterd::web
