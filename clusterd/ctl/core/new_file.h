// Creates private output files. Domain XML and guest diagnostics may contain secrets.
#pragma once

#include <string>
#include <string_view>

#include "clusterd/base/result.h"
#include "clusterd/os/descriptor.h"

namespace clusterd::ctl {

// Creates the directory and its missing parents with mode 0700. Succeeds if it already exists.
[[nodiscard]] Status create_private_directory(const std::string& path);

// Creates the file with mode 0600, and opens it for writing. Fails if it exists.
[[nodiscard]] Result<Descriptor> open_new_file(const std::string& path);

// Creates the file as open_new_file() does. Removes it if it cannot be written in full.
[[nodiscard]] Status write_new_file(const std::string& path, std::string_view content);

}  // namespace clusterd::ctl
