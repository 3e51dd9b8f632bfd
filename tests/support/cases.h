// The number of random cases in a property test. CLUSTERD_CASES overrides it for long runs.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <string>

namespace clusterd::test {

inline std::uint64_t cases(std::uint64_t usual) {
  const char* requested = std::getenv("CLUSTERD_CASES");
  return requested == nullptr ? usual : std::stoull(requested);
}

}  // namespace clusterd::test
