// Checks of the messages and configuration errors that a fuzzed input produces.
#pragma once

#include <algorithm>
#include <string_view>

#include "clusterd/base/assert.h"
#include "clusterd/base/text.h"
#include "clusterd/config/config_error.h"
#include "clusterd/model/limits.h"

namespace clusterd::fuzz {

// Requires non-empty UTF-8 of limited length without control characters.
inline void check_text(std::string_view text) {
  CLUSTERD_ASSERT(!text.empty());
  CLUSTERD_ASSERT(text.size() <= limits::kDetail);
  CLUSTERD_ASSERT(is_utf8(text));
  CLUSTERD_ASSERT(!has_control(text));
}

// Requires that every error has a message and a valid position. `text` is the contents of `file`.
inline void check_errors(const config::ConfigErrors& errors, std::string_view file,
                         std::string_view text) {
  const auto lines = 1 + std::ranges::count(text, '\n') + std::ranges::count(text, '\r');
  for (const config::ConfigError& error : errors) {
    check_text(error.message);
    CLUSTERD_ASSERT(!error.place.file.empty());
    CLUSTERD_ASSERT(error.place.line >= 1);
    CLUSTERD_ASSERT(error.place.column >= 1);
    if (error.place.file == file) CLUSTERD_ASSERT(error.place.line <= lines);
  }
}

}  // namespace clusterd::fuzz
