// The runbook and the next command for each problem that the page shows (notices/alarms.h).
#pragma once

#include <string>
#include <string_view>

#include "clusterd/web/view.h"

namespace clusterd::web {

// Returns the variables of assets/advice.html, or null if `code` has no advice. An argument that
// `arguments` lacks, or that is not a plain name, becomes a placeholder such as VM. A command is
// therefore safe to paste into a shell.
[[nodiscard]] Json advice_view(std::string_view code, const Json& arguments = Json::object());

inline constexpr std::size_t kMaxExpandedGroups = 3;

// Returns the variables of assets/alarms.html, with one entry for each group of `alarms`, or null
// if there is none. The alarms of a group must be adjacent, as in the status.
[[nodiscard]] Json alarms_view(const Json& alarms);

// Returns the acknowledgements for assets/alarms.html, or null if there is none. With the `key`
// "vm" or "node", it returns only those of active warnings about `name`.
[[nodiscard]] Json acknowledged_view(const Json& status, const std::string& key = "",
                                     const std::string& name = "");

// Returns the alarms of `status` about the "vm" or the "node" `name`, each after its cause.
[[nodiscard]] Json alarms_about(const Json& status, const std::string& key,
                                const std::string& name);

// Returns the HTML of a page of docs/runbooks, or an empty string if there is none. `name` is the
// page's file name without ".md", or an alert such as ClusterdNodeLost: the browser then shows the
// alert's section of its page. Links to other documents become text, because only the runbooks are
// embedded in the program.
[[nodiscard]] std::string runbook_html(const std::string& name);

}  // namespace clusterd::web
