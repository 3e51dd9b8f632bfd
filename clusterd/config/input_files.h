// Finds the YAML files that the -f arguments of a command name.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "clusterd/config/config_error.h"
#include "clusterd/config/input_limits.h"

namespace clusterd::config {

// Returns each path that is not a directory, and the *.yaml and *.yml files below each directory,
// in a fixed order. Hidden entries are skipped, and symbolic links are followed. A file that has
// several names is returned once. Appends an error for a directory that cannot be listed or has no
// YAML file below it, and for a broken link. Returns no files, and an error, if there are too many.
[[nodiscard]] std::vector<std::string> find_yaml_files(const std::set<std::string>& paths,
                                                       ConfigErrors& errors,
                                                       std::size_t max_files = kMaxYamlFiles);

}  // namespace clusterd::config
