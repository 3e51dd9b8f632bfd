// Writes a set of private output files completely or not at all.
#pragma once

#include <map>
#include <string>

#include "clusterd/base/result.h"

namespace clusterd::ctl {

// Calls write_new_file() for `files`, which maps paths below `directory` to their content, and
// creates the missing directories. After a failure, it removes the files that it has written.
[[nodiscard]] Status write_new_files(const std::string& directory,
                                     const std::map<std::string, std::string>& files);

}  // namespace clusterd::ctl
