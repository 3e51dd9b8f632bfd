// The output of a probe becomes a health reason, which every local user can read. Programs often
// repeat their arguments in error messages, and arguments can contain credentials.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace clusterd::probes {

// Returns `output` with "[hidden]" in place of each argument of `command`, and of each word that is
// part of an argument. Arguments and words of fewer than four characters are kept. A word is a run
// of ASCII letters and digits. Cannot fail.
[[nodiscard]] std::string hide_arguments(std::string_view output,
                                         const std::vector<std::string>& command);

}  // namespace clusterd::probes
