// Notices about rejected requests to the HTTP API.
#pragma once

#include "clusterd/base/notice.h"

namespace clusterd::notice {

CLUSTERD_NOTICE(api_unknown_path, (),
                "This path does not exist. /api/v1/openapi.json lists all paths");
CLUSTERD_NOTICE(api_unknown_parameter, (name, known),
                "Unknown parameter {name}{known:? (known parameters: %)}");
CLUSTERD_NOTICE(api_invalid_number, (name), "Parameter {name} must be a non-negative integer");
CLUSTERD_NOTICE(api_invalid_time, (name),
                "Parameter {name} must be a UTC time such as 2026-01-31T03:00:00Z");

}  // namespace clusterd::notice
