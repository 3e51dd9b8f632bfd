// The text of a notice for the console and the API, which have no command-line options.
#pragma once

#include <string>

#include "clusterd/base/notice.h"

namespace clusterd::web {

// Returns the text as render() does, but replaces advice such as "Use --force to ..." with a
// reference to clusterctl. It keeps the first sentence, and options that are part of a whole
// command. Cannot fail.
[[nodiscard]] std::string web_text(const Notice& notice);

}  // namespace clusterd::web
