// Reports errors and warnings about configuration files, with their positions.
#pragma once

#include <string_view>
#include <vector>

#include "clusterd/config/declarations_file.h"
#include "clusterd/ctl/core/format.h"

namespace clusterd::ctl {

// Prints the errors of `loaded`, which may cause the others, then the errors among the `findings`,
// and then the warnings. Each kind goes to standard error, sorted by position, as
// "file:line:column: message". A finding about an object that is in no file is attributed to
// `origin`, such as "stored configuration". Returns everything that it printed in the format of
// `findings`, which is json_of() a list of findings, each with an additional "location".
Json print_findings(const Json& findings, const config::LoadedDeclarations& loaded,
                    std::string_view origin);
// The same for findings that limit_findings() has not yet reduced.
Json print_findings(std::vector<Finding> findings, const config::LoadedDeclarations& loaded,
                    std::string_view origin);

// Returns whether any of the findings is an error.
[[nodiscard]] bool contains_error(const Json& findings);

}  // namespace clusterd::ctl
