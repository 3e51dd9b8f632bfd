// Shows the configuration that the daemon reports as JSON (codec/json_config.h) as YAML.
#pragma once

#include <string>

#include "clusterd/ctl/core/session.h"

namespace clusterd::ctl {

// Returns the text of `get config`. Throws Json::exception if `config` has no "version".
[[nodiscard]] std::string format_configuration(const Json& config);

// Returns the value on one line, as in `20s` or `[n1, n2]`. Cannot fail.
[[nodiscard]] std::string inline_yaml(const Json& value);

}  // namespace clusterd::ctl
