// The files of clusterd/web/assets, and the runbooks as runbook-NAME.html.
// cmake/clusterd_assets.cmake embeds them in the program.
#pragma once

#include <string_view>

namespace clusterd::web {

// Returns the content of the file, or an empty string if it does not exist.
[[nodiscard]] std::string_view asset(std::string_view name);

}  // namespace clusterd::web
