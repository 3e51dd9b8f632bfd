// The framing between a helper program and the process that starts it for one job.
//
// The request is the whole standard input, and names inherited descriptors by their numbers. The
// helper prints lines. Each JSON object of the kind "progress" restarts the deadline. The first
// other JSON object is the result, and any other line is a diagnostic. SIGTERM cancels the job.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <variant>

namespace clusterd::helper {

struct Progress {
  std::uint64_t done = 0;   // bytes
  std::uint64_t total = 0;  // 0 if the helper does not know it
};

struct ResultLine {};
struct DiagnosticLine {};

// Returns one line without a line break.
[[nodiscard]] std::string encode_progress(const Progress& progress);
// Accepts any input. The content of a result is not examined.
[[nodiscard]] std::variant<Progress, ResultLine, DiagnosticLine> classify_line(
    std::string_view line);

}  // namespace clusterd::helper
