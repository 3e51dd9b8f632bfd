// Creates private output files. Domain XML and guest diagnostics may contain secrets.
#pragma once

#include <string>
#include <string_view>

#include "clusterd/base/result.h"

namespace clusterd::ctl {

// Creates the directory and its missing parents with mode 0700. Succeeds if it already exists.
[[nodiscard]] Status create_private_directory(const std::string& path);

// Creates the file with mode 0600. Fails if it exists. Removes it if it cannot be written in full.
[[nodiscard]] Status write_new_file(const std::string& path, std::string_view content);

}  // namespace clusterd::ctl
