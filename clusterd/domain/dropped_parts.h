// Finds what a filtered domain lacks, by comparing it with the filter's input.
#pragma once

#include <pugixml.hpp>
#include <set>
#include <string>
#include <vector>

namespace clusterd::domain {

// The attribute of a filtered element that holds the index of the element from which it was made.
// Unlike a handle, it cannot dangle when an element is removed.
inline constexpr const char* kOriginAttribute = "_origin";

// Returns at most 65 entries for `parts`. The names of devices are replaced with "*", so that a
// part that many devices have cannot displace the others. One entry counts what is still left out.
[[nodiscard]] std::set<std::string> summarize_parts(const std::set<std::string>& parts);

// Returns FilteredDomain::dropped for the <domain> elements `from` and `to`, and removes
// kOriginAttribute from `to`. An element of `to` without that attribute stands for the first
// element of `from` that has its name and its parent.
[[nodiscard]] std::set<std::string> dropped_parts(const pugi::xml_node& from, pugi::xml_node to,
                                                  const std::vector<pugi::xml_node>& origins);

}  // namespace clusterd::domain
