// Locates documents and examples that tests compare with the code.
#pragma once

#include <string>

namespace clusterd::test {

// Returns the absolute path of a file that is given relative to the repository
// ("docs/reference/api.md").
[[nodiscard]] std::string source_file(const std::string& path);

}  // namespace clusterd::test
