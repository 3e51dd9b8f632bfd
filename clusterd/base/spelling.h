// Finds the word that a user has mistyped.
#pragma once

#include <cstddef>
#include <optional>
#include <span>
#include <string_view>

namespace clusterd {

// Returns the number of insertions, deletions, replacements and swaps of neighbours that turn
// `typed`, in any letter case, into `known`. Returns nullopt if they are too many for a typing
// error: more than one, or more than two in a word of at least six bytes.
[[nodiscard]] std::optional<std::size_t> typing_errors(std::string_view typed,
                                                       std::string_view known);

// Returns the first of the `known` words with the fewest typing_errors(), or nullopt.
[[nodiscard]] std::optional<std::string_view> nearest_word(std::string_view typed,
                                                           std::span<const std::string_view> known);

}  // namespace clusterd
