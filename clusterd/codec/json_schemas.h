// The schemas of the responses of the HTTP API. json_report.cc derives them from the same
// descriptions as the responses.
#pragma once

#include <string>

namespace clusterd {

// Returns the JSON object for `components.schemas` of the OpenAPI document. Cannot fail.
[[nodiscard]] std::string api_schemas();

}  // namespace clusterd
