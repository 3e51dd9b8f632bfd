// Loads the TLS settings and passwords for the metrics and the web console. The file has the format
// of the Prometheus exporters (exporter-toolkit, docs/web-configuration.md).
#pragma once

#include <string>

#include "clusterd/config/config_error.h"
#include "clusterd/model/web_access.h"

namespace clusterd::config {

// Reads the file and the files that it names, relative to its directory. Appends all problems to
// `errors`. The result is valid only if there are none.
[[nodiscard]] WebAccess load_web_config(const std::string& file, ConfigErrors& errors);

class YamlValue;

// Returns the bearer token in the file that `value` names. Reports an error at `value` if another
// user has access to the file, or if it has no valid token. No error repeats the content.
[[nodiscard]] std::string load_token(const YamlValue& value);

}  // namespace clusterd::config
