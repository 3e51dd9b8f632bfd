// Compares two domain XML documents for display.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace clusterd::domain {

// Returns a unified diff without file headers: hunks that start with "@@", each line ending in a
// newline. Both documents, or single elements, are first printed with uniform indentation, quotes
// and attribute order, so the result is empty if they differ only in layout. Passwords are masked,
// but a changed password still appears as a changed line. Malformed XML is not shown.
[[nodiscard]] std::string xml_diff(std::string_view before, std::string_view after);

// Returns the values that xml_diff() masks in a document or an element. Malformed XML has none.
[[nodiscard]] std::vector<std::string> masked_values(std::string_view xml);

}  // namespace clusterd::domain
